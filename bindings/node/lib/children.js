// @ts-check
'use strict';
// The processes that a worker thread has started. Terminating a thread does not end them, and does
// not interrupt `execSync`. Linux lists the children of each thread in /proc.

const fs = require('node:fs');

/** The calling thread's directory in /proc, if there is one. */
function ownTask() {
  return attempt(() => `/proc/${fs.readlinkSync('/proc/thread-self')}`);
}

/**
 * The ids of all processes that descend from a thread, except detached ones.
 * @param {string} task the thread's directory in /proc
 * @returns {number[]}
 */
function descendantsOf(task) {
  const children = (read(`${task}/children`).match(/\d+/g) ?? []).map(Number);
  return children
    .filter((pid) => sessionOf(pid) === sessionOf('self'))
    .flatMap((pid) => {
      const threads = attempt(() => fs.readdirSync(`/proc/${pid}/task`)) ?? [];
      return [pid, ...threads.flatMap((id) => descendantsOf(`/proc/${pid}/task/${id}`))];
    });
}

/** @param {number[]} pids */
function kill(pids) {
  for (const pid of pids) attempt(() => process.kill(pid, 'SIGKILL'));
}

/**
 * The session id: the fourth field after the command name in proc(5).
 * @param {number | 'self'} pid
 */
function sessionOf(pid) {
  const stat = read(`/proc/${pid}/stat`);
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[3];
}

/** @param {string} file */
function read(file) {
  return attempt(() => fs.readFileSync(file, 'latin1')) ?? '';
}

/**
 * Runs an access to /proc or to a process. Returns undefined if it fails, because a process can
 * exit at any time.
 * @template T
 * @param {() => T} access
 */
function attempt(access) {
  try {
    return access();
  } catch {
    return undefined;
  }
}

exports.descendantsOf = descendantsOf;
exports.kill = kill;
exports.ownTask = ownTask;
