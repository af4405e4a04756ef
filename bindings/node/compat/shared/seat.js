// @ts-check
'use strict';
// A seat: the numbered subdirectory that one member occupies in the program's data directory.
//
//     DIRECTORY/0/member.json    name, port, current generation, and state of its cluster moves
//     DIRECTORY/0/data-N/        the node's data; each move to another cluster increments N
//     DIRECTORY/0/.gitignore     hides the seat from git, as the node hides its own data
//
// N is the *generation*. `member.json` records a new generation before `data-N` is created. It also
// holds the data to be restored in the new cluster. A member that crashes during a move therefore
// keeps both that data and the replicas that it has received.

const fs = require('node:fs/promises');
const path = require('node:path');
const { failure } = require('./callbacks.js');
const { sync } = require('./directory.js');
const { tryLock } = require('./lock.js');

/** @typedef {import('./opener.js').Notes} Notes */
/** @typedef {{ name: string, port: number, generation: number, notes: Notes }} Saved */

class Seat {
  #lock;
  /** @type {Promise<unknown>} */
  #written = Promise.resolve();
  #isReleased = false;

  /**
   * @param {string} folder
   * @param {import('./lock.js').Lock} lock
   * @param {Saved | undefined} saved
   */
  constructor(folder, lock, saved) {
    this.folder = folder;
    this.#lock = lock;
    /** The content of `member.json`. For a new seat it is undefined until the first `commit`. */
    this.saved = saved;
  }

  /**
   * Takes the first subdirectory that no other member uses.
   * @param {string} directory
   * @returns {Promise<Seat>}
   */
  static async take(directory) {
    await fs.mkdir(directory, { recursive: true });
    const root = await fs.realpath(directory);
    for (let number = 0; ; number++) {
      const folder = path.join(root, String(number));
      // A separate lock is needed, because no node locks the directory between two generations.
      const lock = await tryLock(folder);
      if (!lock) continue;
      try {
        await fs.mkdir(folder, { recursive: true });
        await ignoreInGit(folder);
        return new Seat(folder, lock, await readSaved(folder));
      } catch (error) {
        await lock.close();
        throw error;
      }
    }
  }

  /** The data directory of the last `commit`. */
  get current() {
    return this.#data(this.saved?.generation ?? 0);
  }

  /**
   * Durably records the member, then deletes the previous generation.
   * @param {Omit<Saved, 'generation'>} member
   * @param {boolean} [isNext] whether to start a new, empty generation
   * @returns {Promise<void>}
   */
  commit(member, isNext = false) {
    const done = this.#written.then(async () => {
      if (this.#isReleased) return;
      const saved = { ...member, generation: (this.saved?.generation ?? 0) + Number(isNext) };
      const file = path.join(this.folder, 'member.json');
      await fs.writeFile(`${file}.new`, `${JSON.stringify(saved)}\n`, { mode: 0o600 });
      await sync(`${file}.new`);
      await fs.rename(`${file}.new`, file);
      await sync(this.folder);
      await sync(path.dirname(this.folder));
      this.saved = saved;
      await fs.rm(this.#data(saved.generation - 1), { recursive: true, force: true });
    });
    this.#written = done.catch(() => {});
    return done;
  }

  async release() {
    this.#isReleased = true;
    await this.#written;
    await this.#lock.close();
  }

  /** @param {number} generation */
  #data(generation) {
    return path.join(this.folder, `data-${generation}`);
  }
}

/**
 * A clone with `member.json` but without the node's data would start as a member that has lost it.
 * @param {string} folder
 * @returns {Promise<void>}
 */
async function ignoreInGit(folder) {
  const file = path.join(folder, '.gitignore');
  if ((await fs.readdir(folder)).includes('.gitignore')) return;
  try {
    await fs.writeFile(`${file}.new`, '# Created by libring.\n*\n');
    await sync(`${file}.new`);
    await fs.rename(`${file}.new`, file);
  } catch {
    // No data depends on the file, and the next start tries again.
  }
}

/**
 * @param {string} folder
 * @returns {Promise<Saved | undefined>}
 */
async function readSaved(folder) {
  const file = path.join(folder, 'member.json');
  const entries = await fs.readdir(folder);
  const damaged = (/** @type {string} */ what) =>
    failure('RING_IO', `${file} is ${what}: restore it, or delete ${folder} to start empty`);
  if (!entries.includes('member.json')) {
    if (entries.some((entry) => entry.startsWith('data-'))) throw damaged('missing');
    return undefined;
  }
  const text = await fs.readFile(file, 'utf8');
  try {
    const { name, port, generation, notes } = JSON.parse(text);
    const hasNotes = [notes.cargo, notes.dissolved, notes.left].every(Array.isArray);
    if (typeof name === 'string' && [port, generation].every(Number.isSafeInteger) && hasNotes)
      return { name, port, generation, notes };
  } catch {
    // The error is thrown below.
  }
  throw damaged('damaged');
}

exports.Seat = Seat;
