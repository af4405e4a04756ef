// @ts-check
'use strict';
// Replaces random numbers for the code of simulated hosts. Apart from `randomUUID`, those of
// `crypto` are seeded only with the option `entropy`.

const crypto = require('node:crypto');
const { contexts, intercept, replace } = require('./context.js');
const { isImporting } = require('./stacks.js');

/** A larger buffer may be a library's pool, which would hand out seeded bytes after the run. */
const FILL_BYTES_MAX = 64;

/** The bytes of one run. They have a stream of their own, so that they do not change its turns. */
class Entropy {
  #seed;
  #draws = 0;

  /** @param {number} seed */
  constructor(seed) {
    this.#seed = seed;
  }

  /** @param {number} length */
  bytes(length) {
    const hash = crypto.createHash('shake256', { outputLength: length });
    return hash.update(`${this.#seed}/${this.#draws++}`).digest();
  }
}

/**
 * Seeds a function. The real one runs first, and checks the arguments.
 * @param {object} owner
 * @param {string} name
 * @param {(entropy: Entropy, realResult: any, args: any[]) => unknown} draw
 */
function seed(owner, name, draw) {
  intercept(owner, name, ({ process }, real, args) => {
    const { entropy } = process.run;
    // A module loads in the first run only, and keeps what it draws after the last.
    if (!entropy || !process.isAlive || isImporting()) return real(...args);
    if (typeof args.at(-1) !== 'function') return draw(entropy, real(...args), args);
    const callback = args.pop();
    return real(...args, (/** @type {unknown} */ error, /** @type {unknown} */ result) =>
      error ? callback(error) : callback(error, draw(entropy, result, args)),
    );
  });
}

/**
 * @param {Entropy} entropy
 * @param {any} target an ArrayBuffer, or a view of one
 * @param {any[]} args the offset and the count are in elements
 */
function fill(entropy, target, [, offset = 0, count = Infinity]) {
  if (target.byteLength > FILL_BYTES_MAX) return target;
  const width = target.BYTES_PER_ELEMENT ?? 1;
  const whole = new Uint8Array(target.buffer ?? target, target.byteOffset, target.byteLength);
  const part = whole.subarray(offset * width, (offset + count) * width);
  part.set(entropy.bytes(part.length));
  return target;
}

replace([Math], 'random', ({ process }) => process.run.random());
replace([crypto, globalThis.crypto], 'randomUUID', ({ process }) =>
  'xxxxxxxx-xxxx-4xxx-8xxx-xxxxxxxxxxxx'.replace(/x/g, () =>
    Math.floor(process.run.random() * 16).toString(16),
  ),
);
// Jest 29 sorts a source map with `Math.random` when it first formats a stack.
intercept(Error, 'prepareStackTrace', (_, real, args) => contexts.run(undefined, real, ...args));

seed(crypto, 'randomBytes', (entropy, { length }) => entropy.bytes(length));
seed(crypto, 'randomFill', fill);
seed(crypto, 'randomFillSync', fill);
seed(globalThis.crypto, 'getRandomValues', (entropy, target) => fill(entropy, target, []));
seed(crypto, 'randomUUIDv7', (entropy, id) => {
  const digits = entropy.bytes(9).toString('hex');
  return `${id.slice(0, 15)}${digits.slice(0, 3)}-8${digits.slice(3, 6)}-${digits.slice(6)}`;
});
seed(crypto, 'randomInt', (entropy, _, [first, second]) => {
  const [min, max] = second === undefined ? [0, first] : [first, second];
  return min + Number(entropy.bytes(8).readBigUInt64LE() % BigInt(max - min));
});

exports.Entropy = Entropy;
