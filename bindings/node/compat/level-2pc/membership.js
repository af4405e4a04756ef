// @ts-check
'use strict';
// Opens the libring node of a database. Reopens the node when its role (member or client) or its
// cluster changes.

const { open } = require('../../index.js');
const { withWarnings } = require('../shared/warnings.js');
const { toError } = require('../shared/callbacks.js');
const { choosePlan, joining } = require('./bootstrap.js');
const { pause, scope } = require('./condition.js');
const { apart, moveData, mustMove } = require('./merge.js');
const { Session } = require('./session.js');

/** @typedef {import('./bootstrap.js').Plan} Plan */
/** @typedef {import('./link.js').Status} Status */

/** Milliseconds before the next attempt after a failure; it doubles up to `RETRY_MAX`. */
const RETRY = 250;
const RETRY_MAX = 8000;
const REFRESH = 250;

class Membership {
  /** @type {Session | undefined} */
  session;
  /** The cluster to join in a merge (`merge.js`). @type {string | undefined} */
  #target;
  #context;
  #signal;

  /**
   * @param {import('./session.js').Context} context
   * @param {AbortSignal} signal ends `run`
   */
  constructor(context, signal) {
    this.#context = context;
    this.#signal = signal;
  }

  /** Resolves when the node has closed permanently. @returns {Promise<void>} */
  async run() {
    const { directory, report } = this.#context;
    for (let delay = RETRY; !this.#signal.aborted;) {
      const life = scope(this.#signal);
      try {
        await directory.load();
        await this.#runNode(life);
      } catch (error) {
        if (!this.#signal.aborted) report(toError(error));
        // A member restored from an old copy can never run again. Replace it with a new member,
        // which gets all data from its peers.
        const causes = [error, life.signal.reason].map((failure) => failure?.causeCode);
        if (causes.includes('RING_CAUSE_ROLLED_BACK')) await directory.forgetMember().catch(report);
        await pause(delay, this.#signal);
        delay = Math.min(2 * delay, RETRY_MAX);
      }
      life.abort();
    }
  }

  /** @param {AbortController} life ends the node */
  async #runNode(life) {
    const { changed, directory, mesh } = this.#context;
    mesh.announce(this.#identity());
    const plan = await changed.until(() => {
      if (!mesh.own.name && mesh.own.address) mesh.announce(this.#identity());
      return this.#choosePlan();
    }, this.#signal);
    const { name } = mesh.own;
    const member = name === undefined ? undefined : await this.#record({ ...plan, name });
    const node = await this.#open(member ?? plan, name, life);
    if (!node) return;
    const session = (this.session = new Session(node, this.#context, life));
    try {
      const cluster = node.clusterId();
      if (member && !member.isOpened)
        await directory.save({ member: { ...member, cluster, isOpened: true } });
      mesh.announce({ cluster });
      await session.start(member);
      await (member ? this.#serveAsMember(session) : this.#serveAsClient(session));
    } finally {
      mesh.announce({ size: undefined });
      await session.close();
      this.session = undefined;
    }
    // Record the keys as imported. A second import could bring back keys that the other cluster has
    // since deleted.
    if (this.#target) await directory.forgetMember(this.#target);
  }

  /**
   * Returns the member's name and cluster. A member keeps its name when its address changes, but a
   * copy of its directory gets a new name. The name and the cluster must be announced together, or
   * a peer would mistake this member for a new one.
   */
  #identity() {
    const { directory, mesh, settings } = this.#context;
    const saved = directory.state.member;
    const isAlone = mesh.own.listed.length === 0 && !this.#target;
    const name =
      settings.ring.name ??
      (directory.isCopy ? undefined : saved?.name) ??
      mesh.own.address ??
      (isAlone ? (saved?.name ?? settings.id) : undefined);
    return { name, cluster: this.#saved(name)?.cluster };
  }

  /** @param {string | undefined} name */
  #saved(name) {
    const { member } = this.#context.directory.state;
    return member?.isOpened && member.name === name ? member : undefined;
  }

  /** @returns {Plan | undefined} */
  #choosePlan() {
    const { mesh } = this.#context;
    const target = this.#target && joining(mesh.others(), this.#target);
    if (!target) this.#target = undefined;
    return this.#saved(mesh.own.name) ?? (target || choosePlan(mesh));
  }

  /**
   * Saves the plan (`bootstrap.js`) to disk before the node acts on it.
   * @param {Plan & { name: string, isOpened?: boolean }} member
   */
  async #record(member) {
    const { directory } = this.#context;
    const before =
      directory.state.member?.name === member.name ? directory.state.member : undefined;
    // An unfinished join may have left a data directory, which another cluster cannot reuse.
    if (before?.cluster && before.cluster !== member.cluster) await directory.forgetMember();
    // An interrupted bootstrap may have completed on the other members.
    else if (before && member.initial.length === 0) member.initial = before.initial;
    await directory.save({ member });
    return member;
  }

  /**
   * @param {Plan & { isOpened?: boolean }} plan
   * @param {string | undefined} name undefined: no peer can reach this node, so it is a client
   * @param {AbortController} life
   * @returns {Promise<import('../../index.js').RingNode | undefined>} undefined: the plan is stale
   */
  async #open({ join, initial, cluster, isOpened }, name, life) {
    const { changed, directory, mesh, settings } = this.#context;
    const transport = mesh.transport(life.signal);
    mesh.onNode = (wire) => transport.accept(wire);
    const isStale = () =>
      cluster
        ? !joining(mesh.others(), cluster)
        : choosePlan(mesh)?.join.some((other) => !join.includes(other));
    // A member that has been admitted is kept, and needs its transport.
    const attempt = scope(life.signal);
    const unwatch = changed.watch(() => !isOpened && isStale() && attempt.abort());
    const ring = { ...withWarnings(settings.ring), data: undefined, memory: undefined };
    const own = name && {
      ...directory.optionsOf(name),
      name,
      listen: name,
      expect: initial.length || undefined,
      shards: ring.shards ?? 1,
      replication: ring.replication ?? 9,
      holdRequests: true,
      keepAdmitted: true,
      previousFormat: true,
      startAlone: true,
      leaveOnClose: ring.leaveOnClose ?? 0,
    };
    try {
      return await open({
        cluster: 'level-2pc',
        ...ring,
        ...(own || { client: true }),
        limits: { ...ring.limits, batchOps: settings.batchOps },
        gossip: false,
        join,
        transport,
        signal: attempt.signal,
      });
    } catch (error) {
      if (attempt.signal.aborted) return undefined;
      throw error;
    } finally {
      unwatch();
      this.#target = undefined;
    }
  }

  /** Returns when the node must move to another cluster. @param {Session} session */
  async #serveAsMember(session) {
    const { mesh, report } = this.#context;
    const { node, signal } = session;
    const seeds = new Set([mesh.own.name]);
    for (let [next, delay] = [0, RETRY]; ; await pause(REFRESH, signal)) {
      signal.throwIfAborted();
      mesh.announce({ size: node.members({ clients: true }).length });
      // Normally only one member of each pair dials the other, but a member always dials its seeds.
      // The dialled side's server may be down, so make every member a seed.
      for (const { address } of node.members()) {
        if (seeds.has(address)) continue;
        seeds.add(address);
        await node.join(address, { signal });
      }
      const other = this.#foreign();
      if (!other || performance.now() < next) continue;
      try {
        if (mustMove(mesh.own, other)) this.#target = await moveData(session, this.#context, other);
        else if (mesh.own.size !== 1 && other.size !== 1)
          throw apart(other, 'both have several nodes. Delete the databases of one side');
        if (this.#target) return;
      } catch (error) {
        signal.throwIfAborted();
        report(toError(error));
        next = performance.now() + (delay = Math.min(2 * delay, RETRY_MAX));
      }
      session.isServing = true;
    }
  }

  /** Returns when the node can be a member, or its cluster is gone. @param {Session} session */
  async #serveAsClient(session) {
    const { changed, mesh } = this.#context;
    const isGone = () => this.#foreign() && !joining(mesh.others(), String(mesh.own.cluster));
    await changed.until(() => mesh.own.address || isGone(), session.signal);
    session.isServing = false;
    await changed.until(() => session.busy === 0, session.signal);
  }

  /** @returns {Status | undefined} a member of the largest other cluster */
  #foreign() {
    const { mesh } = this.#context;
    return mesh
      .others()
      .filter(({ cluster, name, size }) => cluster && name && size && cluster !== mesh.own.cluster)
      .sort((a, b) => Number(b.size) - Number(a.size) || (`${a.cluster}` < `${b.cluster}` ? -1 : 1))
      .at(0);
  }
}

exports.Membership = Membership;
