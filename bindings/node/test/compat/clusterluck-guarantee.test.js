// @ts-check
'use strict';
// Mutual exclusion in libring/clusterluck, on processes that join, leave, die, pause and are cut
// off.

const assert = require('node:assert/strict');
const { describe, test } = require('node:test');
const { LINUX } = require('../nodes.js');
const processes = require('./processes.js');

const { ROUNDS, seeded, settled, split, until } = processes;

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {InstanceType<typeof processes.Program>} Program */
/** @typedef {{ take: string, holder: string, from: number, to: number }} Held */

const PERMITS = 2;

/** The processes of one ring. */
class Ring {
  /** @type {Map<Program, string>} */
  ids = new Map();
  /** @type {Held[]} */
  history = [];
  #started = 0;

  /** @param {TestContext} t */
  constructor(t) {
    this.t = t;
  }

  get programs() {
    return [...this.ids.keys()];
  }

  /** Starts a process, and joins it to the first process's ring. */
  async add() {
    const id = `node ${++this.#started}`;
    const file = require.resolve('./clusterluck-program.js');
    const program = new processes.Program(this.t, file, { args: [id] });
    program.on('held', (held) => this.history.push(held));
    program.port = await program.call('start');
    this.ids.set(program, id);
    const [[first, firstId]] = this.ids;
    await program.call('meet', firstId, first.port);
    return program;
  }

  /** Waits until each process sees exactly the others. */
  async formed() {
    const expected = String([...this.ids.values()].sort());
    for (const program of this.programs)
      await until(expected, async () => String((await program.call('ring')).sort()) === expected);
  }

  /** Waits until every shard has enough replicas to keep a majority after a fault. */
  async replicated() {
    await this.formed();
    for (const program of this.programs)
      await until('a replica of each group', () => program.call('isReplica').catch(() => false));
    await settled(this.programs[0]);
  }

  /** Waits until the semaphore, the read lock and the write lock have been acquired again. */
  async progress() {
    const before = this.history.length;
    const turns = (/** @type {string} */ take) =>
      this.history.slice(before).filter((held) => held.take === take && held.to > held.from).length;
    await until('turns', () => turns('post') >= 4 && turns('rlock') >= 1 && turns('wlock') >= 1);
  }
}

/**
 * @param {Held[]} history
 * @returns {number} the most holders that the semaphore had at once
 */
function check(history) {
  let most = 0;
  for (const { from } of history) {
    const holders = history.filter((held) => held.from <= from && from < held.to);
    const permits = holders.filter(({ take }) => take === 'post');
    const locks = holders.filter(({ take }) => take !== 'post');
    assert.ok(permits.length <= PERMITS, `too many holders: ${JSON.stringify(permits)}`);
    const hasWriter = locks.some(({ take }) => take === 'wlock');
    assert.ok(!hasWriter || locks.length === 1, `a writer is not alone: ${JSON.stringify(locks)}`);
    most = Math.max(most, permits.length);
  }
  return most;
}

/** @type {{ [name: string]: (ring: Ring, victim: Program) => Promise<void> }} */
const FAULTS = {
  async kill(ring, victim) {
    ring.ids.delete(victim);
    await victim.kill();
  },
  async leave(ring, victim) {
    ring.ids.delete(victim);
    await victim.call('leave');
    await victim.kill();
  },
  async stop(ring, victim) {
    ring.ids.delete(victim);
    await victim.call('stop');
    await victim.kill();
  },
  async pause(ring, victim) {
    victim.pause();
    await ring.progress();
    victim.resume();
  },
  async cut(ring, victim) {
    split(
      [victim],
      ring.programs.filter((program) => program !== victim),
    );
    await ring.progress();
    split(ring.programs);
  },
};

describe('processes', { concurrency: 2 }, () => {
  test('no more holders than n, and no writer beside another holder', LINUX, async (t) => {
    const { below, pick } = seeded(t);
    const ring = new Ring(t);
    const first = await ring.add();
    await first.call('create', 'shared', PERMITS);
    await first.call('create', 'kept', 1);
    await first.call('post', 'kept', 'for the whole test');
    await Promise.all([ring.add(), ring.add()]);
    await ring.formed();
    for (const program of ring.programs) await program.call('work');

    for (let round = 0; round < ROUNDS; round++) {
      for (const faults = Object.keys(FAULTS); faults.length > 0;) {
        const [[fault], victim] = [faults.splice(below(faults.length), 1), pick(ring.programs)];
        t.diagnostic(`${fault} ${ring.ids.get(victim)}`);
        await ring.replicated();
        await FAULTS[fault](ring, victim);
        const added = ring.ids.size < 3 ? await ring.add() : undefined;
        await ring.formed();
        await added?.call('work');
        await ring.progress();
        check(ring.history);
      }
    }
    assert.equal(check(ring.history), PERMITS);
    for (const program of ring.programs)
      assert.deepEqual(await program.call('read', 'kept'), { n: 1, active: 1 });
  });

  test('without a majority, calls and waiters fail at their timeout', async (t) => {
    const ring = new Ring(t);
    const a = await ring.add();
    await a.call('create', 'jobs', 1);
    await a.call('post', 'jobs', 'first');
    const others = await Promise.all([ring.add(), ring.add()]);
    await ring.replicated();
    const timeout = { message: 'Timeout.', code: 'RING_TIMEOUT' };
    const waiter = assert.rejects(a.call('post', 'jobs', 'waiter'), timeout);
    await a.call('read', 'jobs');
    await Promise.all(others.map((program) => program.kill()));
    await assert.rejects(a.call('postWithin', 'jobs', 'hasty', 100), timeout);
    const calls = [a.call('read', 'jobs'), a.call('create', 'new', 1), a.call('wlock', 'a', 'b')];
    await Promise.all([waiter, ...calls.map((call) => assert.rejects(call, timeout))]);
  });
});
