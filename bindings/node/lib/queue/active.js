// @ts-check
'use strict';
// The methods of a job whose handler is running. Worker threads load this file, so it does not use
// the addon.

const { isArrayBufferView } = require('node:util/types');
const check = require('../check.js');
const { toJson } = require('../encode.js');

/** @typedef {'progress' | 'result'} Kind */
/**
 * Passes a value to the library, and throws if it is refused.
 * @typedef {{ report(kind: Kind, json: string): void }} Reporter
 */

/**
 * The methods are accessors, so that a handler can destructure or replace them, while a clone of
 * the job omits them, and a plain job allocates none.
 */
class ActiveJob {
  #reporter;

  /** @param {Reporter} reporter */
  constructor(reporter) {
    this.#reporter = reporter;
  }

  get setProgress() {
    return this.#report.bind(this, 'progress');
  }

  set setProgress(value) {
    replace(this, 'setProgress', value);
  }

  get setResult() {
    return this.#report.bind(this, 'result');
  }

  set setResult(value) {
    replace(this, 'setResult', value);
  }

  /**
   * @param {Kind} kind
   * @param {unknown} value
   */
  #report(kind, value) {
    if (isArrayBufferView(value))
      throw check.invalid(`${kind}: bytes are not JSON; convert them to a string`);
    this.#reporter.report(kind, toJson(value, kind, 'a JSON value'));
  }
}

/**
 * @param {ActiveJob} job
 * @param {string} name
 * @param {unknown} value
 */
function replace(job, name, value) {
  Object.defineProperty(job, name, { value, configurable: true, enumerable: true, writable: true });
}

exports.ActiveJob = ActiveJob;
