// @ts-check
'use strict';
// The state that a node keeps across restarts. It is in `libring/` inside the database's directory:
// the file `state.json`, and a subdirectory for each member name.

const { createHash } = require('node:crypto');
const fs = require('node:fs');
const { mkdir, rename, rm, writeFile } = require('node:fs/promises');
const path = require('node:path');
const { failure, toError } = require('../shared/callbacks.js');
const { sync } = require('../shared/directory.js');

/**
 * @typedef {object} State
 * @property {string} [imported] the cluster into which the database's keys were imported
 * @property {import('./bootstrap.js').Plan & { name: string, isOpened?: boolean }} [member]
 * @property {string} [inode] the directory's inode; a copy has another inode, and counts as another
 *   member
 * @property {string} [location] the path of the database
 * @property {number} [created] when the database was created
 * @property {number} [manifest] the number of the LevelDB manifest, which increases at each open
 */

/**
 * The value of `State.imported` for each database object.
 * @type {WeakMap<object, string | undefined>}
 */
const markers = new WeakMap();

class Directory {
  /** @type {State} */
  state = {};
  /** Whether `state` was written in another directory and copied here. */
  isCopy = false;
  #store;
  /**
   * Whether the member is in memory. If the database is on disk, `imported` is still saved there.
   */
  #isInMemory;

  /**
   * @param {import('./store.js').Store} store
   * @param {import('../../index.js').OpenOptions} ring
   */
  constructor(store, ring) {
    this.#store = store;
    const root = ring.data ?? (store.location && path.join(store.location, 'libring'));
    this.root = root ? path.resolve(root) : undefined;
    this.#isInMemory = !root || ring.memory === true;
  }

  /** @returns {Promise<void>} */
  async load() {
    this.state = { imported: markers.get(this.#store.db) };
    if (!this.root) return;
    const file = path.join(this.root, 'state.json');
    if (!fs.existsSync(file)) return;
    try {
      this.state = { ...JSON.parse(fs.readFileSync(file, 'utf8')) };
    } catch (error) {
      const remedy = 'restore it, or delete the database and let the node catch up';
      throw failure('RING_IO', `${file}: ${toError(error).message}; ${remedy}`, error);
    }
    if (this.#isInMemory) this.state.member = undefined;
    const { inode, location, created, manifest } = this.#identity(this.root);
    this.isCopy = inode !== this.state.inode;
    const isInside = path.dirname(this.root) === location;
    const isSame = created && created === this.state.created;
    if (isInside ? this.isCopy || isSame : isSame && location === this.state.location) return;
    // The saved state may belong to another database, so do not trust its `imported` field.
    this.state.imported = markers.get(this.#store.db);
    // LevelDB's `destroy` leaves this module's files behind, which would bring the data back.
    if (
      isInside &&
      (Number(manifest) <= Number(this.state.manifest) || (await this.#store.isEmpty()))
    ) {
      await rm(this.root, { recursive: true });
      this.state = {};
    }
  }

  /** Changes the state durably and atomically. @param {State} fields @returns {Promise<void>} */
  async save(fields) {
    const state = { ...this.state, ...fields };
    if (this.#isInMemory) state.member = undefined;
    if (this.root) {
      await mkdir(this.root, { recursive: true });
      const file = path.join(this.root, 'state.json');
      await writeFile(`${file}.new`, JSON.stringify({ ...state, ...this.#identity(this.root) }));
      await sync(`${file}.new`);
      await rename(`${file}.new`, file);
      await sync(this.root);
      if (!this.state.member) await sync(path.dirname(this.root));
    }
    markers.set(this.#store.db, state.imported);
    this.state = state;
  }

  /** @param {string} name @returns {{ data: string } | { memory: true }} */
  optionsOf(name) {
    if (!this.root || this.#isInMemory) return { memory: true };
    const hash = createHash('sha256').update(name).digest('hex').slice(0, 8);
    return { data: path.join(this.root, `${name.replace(/\W/g, '-').slice(0, 64)}-${hash}`) };
  }

  /**
   * Removes the member, so that the node can enter another cluster.
   * @param {string} [imported] the cluster that has this database's keys
   * @returns {Promise<void>}
   */
  async forgetMember(imported = this.state.imported) {
    const { member } = this.state;
    const options = member && this.optionsOf(member.name);
    if (options && 'data' in options && fs.existsSync(options.data)) {
      // A crash must not leave half a directory under the member's name.
      await rm(`${options.data}.old`, { recursive: true, force: true });
      await rename(options.data, `${options.data}.old`);
      await rm(`${options.data}.old`, { recursive: true });
    }
    await this.save({ member: undefined, imported });
  }

  /** @param {string} root */
  #identity(root) {
    const inode = String(fs.statSync(root, { bigint: true }).ino);
    const { location } = this.#store;
    if (!location) return { inode, location, created: undefined, manifest: undefined };
    // LevelDB creates this file with the database, and never writes to it.
    const created = fs.statSync(path.join(location, 'LOCK'), { throwIfNoEntry: false })?.mtimeMs;
    const current = fs.readFileSync(path.join(location, 'CURRENT'), 'utf8');
    return { inode, location, created, manifest: Number(/\d+/.exec(current)) };
  }
}

exports.Directory = Directory;
