// @ts-check
'use strict';
// Keeps the log output of a run for its report, so that the seeds that pass print none. That covers
// the package's own lines, and loggers such as pino that write to a descriptor asynchronously.

const { AsyncResource } = require('node:async_hooks');
const fs = require('node:fs');
const { format } = require('node:util');
const { contexts, intercept } = require('./context.js');

const LINES_MAX = 20;
const LINE_LENGTH_MAX = 300;
/** A failed job, or a node's log line that Node.js prints as a warning. */
const OWN_LINE = /^libring: |^\(node:\d+\) RingWarning: [\d.]+ s on /;

class Output {
  /** The latest lines. @type {string[]} */
  #lines = [];
  #count = 0;
  /** A replay prints all lines as they come, between the program's other output. */
  isPrinted = Boolean(process.env.RING_SEED);

  /**
   * @param {import('./context.js').Context} context
   * @param {string} text
   */
  add({ process, host }, text) {
    for (const line of text.split('\n').filter(Boolean)) {
      const shown = line.length > LINE_LENGTH_MAX ? `${line.slice(0, LINE_LENGTH_MAX)}...` : line;
      this.#lines.push(`  ${(process.run.now / 1000).toFixed(3)} s ${host}: ${shown}`);
      if (++this.#count > LINES_MAX) this.#lines.shift();
    }
  }

  /** Inserts the lines before the replay command of a report. @param {string} report */
  addTo(report) {
    const at = report.lastIndexOf('\nreplay: ');
    if (this.#count === 0 || at < 0) return report;
    const part = ` (the last ${LINES_MAX} of ${this.#count} lines; the replay prints all)`;
    const heading = `log output${this.#count > LINES_MAX ? part : ''}:`;
    return [report.slice(0, at), heading, ...this.#lines].join('\n') + report.slice(at);
  }
}

/**
 * Writes a whole text. A logger would retry a full pipe with a timer, which would change the run.
 * @param {number} descriptor
 * @param {string} text
 */
function print(descriptor, text) {
  for (let rest = Buffer.from(text); rest.length > 0;) {
    try {
      rest = rest.subarray(fs.writeSync(descriptor, rest));
    } catch (error) {
      if (/** @type {NodeJS.ErrnoException} */ (error).code !== 'EAGAIN') return;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1); // sleeps for 1 ms
    }
  }
}

intercept(fs, 'write', (context, real, args) => {
  const [descriptor, text] = args;
  const { output, work, hasEnded } = context.process.run;
  const isOutput = (descriptor === 1 || descriptor === 2) && typeof text === 'string';
  if (!isOutput || hasEnded || typeof args.at(-1) !== 'function') return real(...args);
  if (output.isPrinted) print(descriptor, text);
  else output.add(context, text);
  const succeed = (/** @type {Function} */ callback) =>
    callback(null, Buffer.byteLength(text), text);
  return work.call(context.process, succeed, args.slice(-1), { outlivesExit: true });
});

// Jest replaces this method by one that starts a real timer, and pino then prefers it.
if (Object.hasOwn(process.stdout, 'write')) {
  intercept(process.stdout, 'write', (context, real, args) => {
    const { output, hasEnded } = context.process.run;
    const isLogLine = args.length === 1 && String(args[0]).startsWith('{"level":');
    if (isLogLine && !hasEnded && !output.isPrinted) {
      output.add(context, String(args[0]));
      return true;
    }
    const bound = args.map((one) => (typeof one === 'function' ? AsyncResource.bind(one) : one));
    return contexts.run(undefined, real, ...bound);
  });
}

// Test runners replace the global console, but Node.js prints warnings on its own.
for (const owner of new Set([console, require('node:console')])) {
  intercept(owner, 'error', (context, real, args) => {
    const { output, hasEnded } = context.process.run;
    const isOwn = typeof args[0] === 'string' && OWN_LINE.test(args[0]);
    if (!isOwn || hasEnded || output.isPrinted) return real(...args);
    return output.add(context, format(...args).split('\n')[0]);
  });
}

exports.Output = Output;
