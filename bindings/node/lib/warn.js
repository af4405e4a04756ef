// @ts-check
'use strict';
// Process warnings, for mistakes that do not fail a call. Node.js prints them to stderr.

/** The maximum number of remembered warnings. Texts may contain names chosen at run time. */
const REMEMBERED_MAX = 1000;

/** @type {Set<string>} */
const emitted = new Set();

/** @param {string} text */
function warn(text) {
  process.emitWarning(text, 'RingWarning');
}

/** Emits a warning unless one with the same text was emitted before. @param {string} text */
function warnOnce(text) {
  if (emitted.has(text)) return;
  if (emitted.size === REMEMBERED_MAX) emitted.clear();
  emitted.add(text);
  warn(text);
}

exports.warn = warn;
exports.warnOnce = warnOnce;
