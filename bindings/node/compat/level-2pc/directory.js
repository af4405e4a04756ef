// @ts-check
'use strict';
// What a node remembers between starts: `libring/` inside the database's directory, with the file
// `state.json` and a subdirectory for each member name.

const { createHash } = require('node:crypto');
const fs = require('node:fs');
const path = require('node:path');
const { failure, toError } = require('../shared/callbacks.js');

/**
 * @typedef {object} State
 * @property {string} [imported] the cluster to which the database has added its own keys
 * @property {import('./bootstrap.js').Plan & { name: string, isOpened?: boolean }} [member]
 * @property {string} [inode] of the directory: a copy has another one, and is another member
 * @property {number} [created] when the database was created
 */

/** The marker of each database in memory. @type {WeakMap<object, string | undefined>} */
const markers = new WeakMap();

class Directory {
  /** @type {State} */
  state = {};
  /** Whether `state` was written in another directory and copied here. */
  isCopy = false;
  #store;

  /**
   * @param {import('./store.js').Store} store
   * @param {import('../../index.js').OpenOptions} ring
   */
  constructor(store, ring) {
    this.#store = store;
    const root = ring.data ?? (store.location && path.join(store.location, 'libring'));
    /** Undefined: in memory. */
    this.root = root && !ring.memory ? path.resolve(root) : undefined;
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
    const { inode, created } = this.#identity(this.root);
    this.isCopy = inode !== this.state.inode;
    // LevelDB's `destroy` leaves unknown files behind, which would bring the data back.
    const isInside = path.dirname(this.root) === this.#store.location;
    if (
      isInside &&
      !this.isCopy &&
      created !== this.state.created &&
      (await this.#store.isEmpty())
    ) {
      fs.rmSync(this.root, { recursive: true });
      this.state = {};
    }
  }

  /** Changes the state durably and atomically. @param {State} fields @returns {void} */
  save(fields) {
    const state = { ...this.state, ...fields };
    if (this.root) {
      fs.mkdirSync(this.root, { recursive: true });
      const file = path.join(this.root, 'state.json');
      fs.writeFileSync(`${file}.new`, JSON.stringify({ ...state, ...this.#identity(this.root) }));
      sync(`${file}.new`);
      fs.renameSync(`${file}.new`, file);
      sync(this.root);
      if (!this.state.member) sync(path.dirname(this.root));
    } else markers.set(this.#store.db, state.imported);
    this.state = state;
  }

  /** @param {string} name @returns {{ data: string } | { memory: true }} */
  optionsOf(name) {
    if (!this.root) return { memory: true };
    const hash = createHash('sha256').update(name).digest('hex').slice(0, 8);
    return { data: path.join(this.root, `${name.replace(/\W/g, '-').slice(0, 64)}-${hash}`) };
  }

  /** Removes the member, so that the node can enter another cluster. @returns {void} */
  forgetMember() {
    const { member } = this.state;
    if (!member) return;
    const options = this.optionsOf(member.name);
    if ('data' in options && fs.existsSync(options.data)) {
      // A crash must not leave half a directory under the member's name.
      fs.rmSync(`${options.data}.old`, { recursive: true, force: true });
      fs.renameSync(options.data, `${options.data}.old`);
      fs.rmSync(`${options.data}.old`, { recursive: true });
    }
    this.save({ member: undefined });
  }

  /** @param {string} root */
  #identity(root) {
    const { location } = this.#store;
    // LevelDB creates this file with the database, and never writes to it.
    const lock = location && fs.statSync(path.join(location, 'LOCK'), { throwIfNoEntry: false });
    const inode = String(fs.statSync(root, { bigint: true }).ino);
    return { inode, created: lock ? lock.mtimeMs : undefined };
  }
}

/** @param {string} file */
function sync(file) {
  const descriptor = fs.openSync(file, 'r');
  try {
    fs.fsyncSync(descriptor);
  } finally {
    fs.closeSync(descriptor);
  }
}

exports.Directory = Directory;
