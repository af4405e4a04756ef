// @ts-check
'use strict';
// Selects the log output that the modules show. Their nodes start alone, meet and move, so warnings
// about peers and failed calls are normal, and the modules report those problems themselves.

/** Captures the text of a line about data, procs, secrets or the health of a member. */
const IMPORTANT = /^(.*) \[libring::(?:backup|data_dir|health|procs|secret|store|wal)\b[\w:]*\]$/;

/**
 * Returns the text of a line that reports a loss or needs an operator.
 * @param {string} level
 * @param {string} line
 * @returns {string | undefined}
 */
function importantText(level, line) {
  if (level === 'error') return line.replace(/ \[[\w:]+\]$/, '');
  return level === 'warn' ? IMPORTANT.exec(line)?.[1] : undefined;
}

/**
 * Unless the program sets the option `log`, shows the important lines.
 * @param {import('../../index.js').OpenOptions} options
 * @param {(text: string) => void} [show]
 * @returns {import('../../index.js').OpenOptions}
 */
function withWarnings(options, show = (text) => process.emitWarning(text, 'RingWarning')) {
  if (options.log !== undefined) return options;
  /** @type {(level: string, line: string) => void} */
  const log = (level, line) => {
    const text = importantText(level, line);
    if (text) show(text);
  };
  return { ...options, log, logLevel: options.logLevel ?? 'warn' };
}

module.exports = { importantText, withWarnings };
