// @ts-check
'use strict';
// The guarantee of the example `upload.js`, for simulated and for real processes.

const assert = require('node:assert/strict');
const { CENTS_PER_PART } = require('../examples/upload.js');
const { persist } = require('./nodes.js');

/** @typedef {Awaited<ReturnType<typeof import('../examples/upload.js').openUploads>>} Uploads */

/**
 * Waits for an upload. Unless it was cancelled, it must have its result and exactly one charge.
 * @param {Uploads} uploads
 * @param {string} file
 * @param {boolean} isCancelled whether `cancel` has returned true
 */
async function checkUpload(uploads, file, isCancelled) {
  const info = (await uploads.wait(file)) ?? assert.fail(`${file} is lost`);
  const { state, cancelled, result, progress, data } = info;
  const charged = await persist(() => uploads.charged(file));
  const price = Number(data?.parts) * CENTS_PER_PART;
  const expected = isCancelled
    ? { state: 'dead', result: undefined, charged: 0 }
    : { state: 'completed', result: { url: `/files/${file}` }, charged: price };
  assert.deepEqual(
    { file, cancelled, progress, state, result, charged },
    { file, cancelled: isCancelled, progress: undefined, ...expected },
  );
  return info;
}

exports.checkUpload = checkUpload;
