// @ts-check
'use strict';
// The calls of conform.js for topics and procs.

/** @typedef {import('../index.js').RingNode} RingNode */
/** @typedef {import('./conform.js').Args} Args */

/** The Node.js name of each call. */
const SPELLINGS = {
  commit: 'topic.commit',
  commit_all: 'topic.commitAll',
  commit_many: 'node.commit',
  range: 'topic.range',
  revrange: 'topic.revrange',
  tail: 'topic.tail',
  length: 'topic.length',
  topics: 'node.topics',
  gc: 'topic.gc',
  retain: 'topic.retain',
  procs: 'topic.procs',
  proc_create: 'proc.create',
  claim: 'proc.claim',
  available: 'node.available',
  ack: 'node.ack',
  ack_commit: 'node.ackCommit',
  reclaim: 'node.reclaim',
  give_back: 'node.giveBack',
  inspect: 'proc.inspect',
  disable: 'proc.disable',
  resume: 'proc.resume',
  proc_destroy: 'proc.destroy',
  find_proc: 'node.findProc',
  wait_for_procs: 'node.waitForProcs',
  subscribe: 'topic.subscribe',
  processor: 'node.processor',
};

/** @param {string[]} all */
const ids = (all) => all.map((id) => ['id', [id, ...id.split('-')]]);
/** @param {import('../index.js').Log[]} all */
const logs = (all) => all.map(({ seq, body }) => ['log', [seq, body]]);
/** @param {import('../index.js').Claim | undefined} claim */
const claimed = (claim) =>
  claim && [['token', claim.token], ['reclaims', claim.reclaims], ...logs(claim.logs)];

/**
 * @param {RingNode} node
 * @param {Args} args
 * @returns {{ [call: string]: () => Promise<unknown> }}
 */
function callsOf(node, args) {
  const [name, token, start, end, offset] = ['name', 'token', 'start', 'end', 'offset'].map(
    (field) => args.text(field),
  );
  const [limit, count, wait] = ['limit', 'count', 'wait_ms'].map((field) => args.number(field));
  const given = args.all('log').map(([topic, body]) => ({ topic: String(topic), body }));
  const range = { start, end, limit, exclusive: args.has('exclusive') };
  const prune = { age: args.number('age_ms'), bytes: args.number('bytes'), count };
  const topic = () => node.topic(args.text('topic'));
  const scope = () => (args.has('topic') ? topic() : node);
  const proc = () =>
    topic().proc(name, {
      offset,
      maxReclaims: args.number('max_reclaims'),
      reclaimTimeout: args.number('timeout_ms'),
      onMaxReclaims: args.has('continue') ? 'continue' : undefined,
      deadLetter: args.optional('dead_letter')?.toString(),
    });
  return {
    commit: async () => ids([await topic().commit(args.bytes('body'))]),
    commit_all: async () => ids(await topic().commitAll(args.all('body').flat())),
    commit_many: async () => ids(await node.commit(given)),
    range: async () => logs(await topic().range(range).toArray()),
    revrange: async () => logs(await topic().revrange(range).toArray()),
    tail: async () => logs(await topic().tail({ offset, limit }).toArray()),
    length: async () => [['length', await topic().length()]],
    topics: async () => (await node.topics()).map((info) => ['name', info.topic]),
    gc: async () => [['removed', await scope().gc(prune)]],
    retain: () => topic().retain({ ...prune, interval: 100 }),
    procs: async () => (await scope().procs()).map((info) => ['name', info.name]),
    proc_create: () => proc().create(),
    claim: async () => claimed(await proc().claim({ count, wait })),
    async available() {
      const procs = args.all('proc').map(([of, one]) => node.topic(`${of}`).existingProc(`${one}`));
      return claimed(await node.available(procs, { count }));
    },
    ack: () => node.ack(token),
    ack_commit: async () => ids(await node.ackCommit(token, given)),
    reclaim: () => node.reclaim(token),
    give_back: () => node.giveBack(token),
    async inspect() {
      const { lag, disabled } = await proc().inspect();
      return Object.entries({ lag, disabled });
    },
    disable: () => proc().disable(),
    resume: () => proc().resume(),
    proc_destroy: () => proc().destroy(),
    find_proc: async () => [['topic', (await node.findProc(name)).topic]],
    wait_for_procs: () => node.waitForProcs(name, { timeout: wait }),
    async subscribe() {
      for await (const claim of await topic().subscribe({ offset, count })) return claimed(claim);
    },
    async processor() {
      const options = { from: args.text('topic'), to: args.text('to') };
      const upper = await node.processor(name, options, (run) => run.logs[0].text().toUpperCase());
      await node.waitForProcs(name);
      await upper.stop();
    },
  };
}

/** @type {{ [call: string]: [string, (host: { node: RingNode }, args: Args) => any] }} */
const TOPIC_CALLS = {};
for (const [call, spelling] of Object.entries(SPELLINGS))
  TOPIC_CALLS[call] = [spelling, ({ node }, args) => callsOf(node, args)[call]()];

exports.TOPIC_CALLS = TOPIC_CALLS;
