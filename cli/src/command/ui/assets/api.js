// @ts-check
// Calls the console's server. A view requests its data by calling `read` while it renders. That
// data is refreshed until the view stops requesting it.

/**
 * @typedef {{bytes: number, is_cut: boolean, text?: string, hex?: string,
 *   escaped?: string}} Content
 * @typedef {{name: string, id: number, address: string, up: boolean, why?: string,
 *   boot?: number, uptime_ms?: number, clients?: number, disk_bytes?: number | null,
 *   free_bytes?: number | null, zone: string | null, sickness?: string | null,
 *   integrity?: {scrubbing: boolean, scrub_age_ms: number | null,
 *     defects: {defect: string, obstacle: string | null}[]} | null,
 *   leads?: number, holds?: number, slots?: number}} Member
 * @typedef {{shard: number, leader: number | null, term: number, commit: number,
 *   replicas: {member: number, lag: number}[]}} Shard
 * @typedef {{shard: number, target: number[], retiring: number[], is_moving: boolean}} Placed
 * @typedef {{member: number, reads: number, writes: number, commits: number,
 *   commit_ms: number}} Counters
 * @typedef {{shard: number, from: string, to: string, phase: string, snapshot_bytes: number,
 *   behind_bytes: number, receive_rate: number, write_rate: number, restarts: number}} Transfer
 * @typedef {{shard: number, leader: string | null, bytes: number | null,
 *   calls_per_second: number | null}} ShardLoad
 * @typedef {{cluster: string, at_ms: number, state: 'healthy' | 'at risk' | 'not working',
 *   summary: string, problems: string[], problems_omitted: number, members: Member[],
 *   shards: Shard[], placement: Placed[], moves: string[], directory: {moving: number} | null,
 *   ring: (number | null)[], allows_writes: boolean, zones: {summary: string} | null,
 *   probe: {median_ms: number | null, failure: string | null}, counters: Counters[],
 *   queues: {count: number, waiting: number, dead: number, cancelled: number,
 *     unanswered_shards: number[]} | null,
 *   dev: {states: Record<string, string>, is_durable: boolean} | null,
 *   transfers: Transfer[], notes?: string[]}} Overview
 * @typedef {{key: string, label: string, value: Content, revision: number}} KeyRow
 * @typedef {{label: string, value: Content | null, revision: number, expires: string,
 *   is_evictable: boolean}} Key
 * @typedef {{max_bytes: number, bytes: number, keys: number, evictions: number}} Budget
 * @typedef {{shard: number, keys: number, bytes: number}} Partition
 * @typedef {{topic: string, length: number, bytes: number, last: string,
 *   scheduled: number}} Topic
 * @typedef {[name: string, value: Content]} Header
 * @typedef {{state: 'waiting' | 'replayed' | 'copied' | 'passed', copy?: string}} Replay
 * @typedef {{id: string, ms: number, body: Content, headers: Header[],
 *   replay: Replay | null}} TopicRecord
 * @typedef {{topic: string, name: string, status: string, shared: boolean, lag: number,
 *   pending: number, retries: number, reclaims: number, oldest_age_ms: number | null,
 *   dead_letter: string | null, dead_letters: number | null, has_more_letters: boolean,
 *   last_error: string | null}} Proc
 * @typedef {'delayed' | 'waiting' | 'running' | 'retrying' | 'dead' | 'completed'} JobState
 * @typedef {[queue: string, proc: string | null]} Target
 * @typedef {{queue: string, proc: string, paused: boolean, counts: Record<JobState, number>,
 *   totals: {completed: number, failed: number}, wait_ms: number | null, schedules: number,
 *   workers: number | null, cancelled: number,
 *   options: {attempts: number | null, keep_completed_ms: number,
 *   per_key: {concurrency: number}},
 *   celery?: {worker: string, counts: string, gone: string} | null}} Queue
 * @typedef {{id: string, ms: number, state: JobState, key: string | null, priority: number,
 *   attempts: number, last_error: string | null, due_ms: number | null, schedule: string | null,
 *   payload: Content, headers: Header[], ref: string | null, parent: string | null,
 *   children: Record<Outcome, number> | null, cancelled: boolean, worker: string | null,
 *   started_ms: number | null, ended_ms: number | null, progress: Content | null,
 *   result: Content | null, failures: FailedAttempt[], task: Task | null}} Job
 * @typedef {{name: string | null, id: string, eta: string | null, awaits_eta: boolean,
 *   retries: number, format: string, summary: Content | null, successors: number | null,
 *   call: {args: Content, kwargs: Content, successors: Successor[]} | null,
 *   note: string | null}} Task
 * @typedef {{relation: string, name: string, id: string | null, arguments: Content}} Successor
 * @typedef {{attempt: number, type: string | null, error: string, stack: string | null,
 *   worker: string | null, started_ms: number | null, ended_ms: number}} FailedAttempt
 * @typedef {'pending' | 'completed' | 'dead' | 'cancelled' | 'removed'} Outcome
 * @typedef {{id: string, outcome: Outcome, result: string | null}} ChildJob
 * @typedef {{key: string, paused: boolean, waiting: number, running: number, retrying: number,
 *   limits: {concurrency: number}, rate: string, overrides: string[]}} QueueKey
 * @typedef {{name: string, rule: string, key: string | null, payload: string, added: number,
 *   skipped: number, next_ms: number | null, last_job: string | null}} Schedule
 * @typedef {{holder: string, value: string, token: number, left_ms: number}} Holder
 * @typedef {{name: string, kind: string, permits: number | null, held: number, waiting: number,
 *   holders: Holder[]}} Lock
 * @typedef {{transaction: string, age_ms: number, shard: number, waits_for_shard: number}} InDoubt
 * @typedef {{partition: string, key: string, transaction: string, turned_away: number}} LockedKey
 */

/**
 * One page of a list. `next` is the position of the next page.
 * @template Row
 * @typedef {{rows: Row[], next: unknown, unanswered?: number[]}} Page
 */

/**
 * @typedef {{overview: Overview, partitions: Page<string>, keys: Page<KeyRow>, key: Key,
 *   topics: Page<Topic>, procs: Page<Proc>, worst_procs: Page<Proc> & {total: number},
 *   records: Page<TopicRecord> & {topic: Topic | null, dead_letters?: number | null},
 *   queues: Page<Queue>, queue: Queue | null, jobs: Page<Job>, job: Page<Job>,
 *   task_jobs: Page<Job> & {examined: number, opaque: number},
 *   payload: {hex: string}, record: {hex: string},
 *   children: Page<ChildJob>, queue_keys: Page<QueueKey>, schedules: Page<Schedule>,
 *   budget: {budget: Budget | null},
 *   partition: Partition, locks: Page<Lock>, lock: Lock | null,
 *   load: {shards: ShardLoad[], unanswered_members: string[]},
 *   transactions: Page<LockedKey> & {in_doubt: InDoubt[], prepared: number}}} Reads
 */

/**
 * The latest response to a read, and the error of the latest attempt. `isCurrent` is false while
 * `data` still holds a different page of the same list.
 * @template Data
 * @typedef {{data?: Data, error?: Failure, isCurrent: boolean}} Result
 */

/** A failed call. `status` is the HTTP status, or 0 if the server did not respond. */
export class Failure extends Error {
  /** @param {number} status @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }

  /** Whether an action that failed in this way may have taken effect. */
  get isInDoubt() {
    return [0, 500, 504].includes(this.status);
  }
}

/**
 * @typedef {Result<any> & {subject: string, body: string, due: number, isUsed: boolean,
 *   isLoading: boolean}} Slot
 * @type {Map<string, Slot>}
 */
const slots = new Map();
const REFRESH_MS = { overview: 800, other: 2000, slow: 10_000 };
const READ_TIMEOUT_MS = 20_000;
/** The search for a task reads many jobs, so it waits until the user has stopped typing. */
const SEARCH_DELAY_MS = 300;
const TICK_MS = 200;
/**
 * After how many ticks without a response the page pings the server, and warns. A read may be slow
 * because of the cluster, but a ping only because of the server. Unlike the clock, ticks do not
 * advance while the page itself is suspended.
 */
const SILENT_TICKS = { ping: 7, warning: 20 };
let silentTicks = 0;
let isPinging = false;
let draw = () => {};
let token = '';

/** Moves the access token from the URL to the origin's storage, where other tabs find it. */
export function takeToken() {
  const given = /^#token=(\w+)$/.exec(location.hash)?.[1];
  if (given) history.replaceState(null, '', '#/overview');
  token = given ?? (token || stored('token'));
  if (!given) return;
  store('token', given);
  slots.clear();
}

/** @param {string} name */
export function stored(name) {
  try {
    return localStorage.getItem(name) ?? '';
  } catch {
    return '';
  }
}

/** @param {string} name @param {string} value */
export function store(name, value) {
  try {
    localStorage.setItem(name, value);
  } catch {
    // The browser blocks storage, so the value lasts only until the page is reloaded.
  }
}

/** Sets the function that renders the page, and starts refreshing. @param {() => void} render */
export function start(render) {
  draw = render;
  redraw();
  setInterval(() => {
    load();
    watchServer();
  }, TICK_MS);
}

/** Whether the server leaves requests unanswered, as a suspended process does. */
export const isServerSilent = () => silentTicks >= SILENT_TICKS.warning;

/** Renders the page, and then loads the data that its views have requested. */
export function redraw() {
  for (const slot of slots.values()) slot.isUsed = false;
  draw();
  for (const [name, slot] of slots) if (!slot.isUsed) slots.delete(name);
  load();
}

/**
 * Returns the latest result of a read call. When only `position` changes, the old data stays until
 * the new data arrives.
 * @template {keyof Reads} Name
 * @param {Name} name @param {object} subject @param {object} position
 * @returns {Result<Reads[Name]>}
 */
export function read(name, subject = {}, position = {}) {
  const [about, body] = [JSON.stringify(subject), JSON.stringify({ ...subject, ...position })];
  let slot = slots.get(name);
  if (slot?.subject !== about) {
    const due = name === 'task_jobs' ? performance.now() + SEARCH_DELAY_MS : 0;
    slot = { subject: about, body, due, isUsed: true, isLoading: false, isCurrent: false };
    slots.set(name, slot);
  }
  if (slot.body !== body) Object.assign(slot, { body, due: 0, isCurrent: false });
  slot.isUsed = true;
  return slot;
}

/**
 * Makes one read call, whose result no view shares.
 * @template {keyof Reads} Name
 * @param {Name} name @param {object} args @returns {Promise<Reads[Name]>}
 */
export function readOnce(name, args) {
  return call(`read/${name}`, JSON.stringify(args), AbortSignal.timeout(READ_TIMEOUT_MS));
}

/** Runs an action, and then refreshes every read. @param {string} name @param {object} args */
export async function write(name, args) {
  try {
    return await call(`write/${name}`, JSON.stringify(args), null);
  } finally {
    for (const slot of slots.values()) slot.due = 0;
  }
}

function load() {
  if (document.hidden) return;
  for (const [name, slot] of slots) {
    if (!slot.isLoading && slot.due <= performance.now()) refresh(name, slot);
  }
}

async function watchServer() {
  if (document.hidden) return;
  if (++silentTicks === SILENT_TICKS.warning) redraw();
  if (silentTicks < SILENT_TICKS.ping || isPinging) return;
  isPinging = true;
  await call('ping', '{}', AbortSignal.timeout(READ_TIMEOUT_MS)).catch(() => null);
  isPinging = false;
  redraw();
}

/** @param {string} name @param {Slot} slot */
async function refresh(name, slot) {
  const [body, began] = [slot.body, performance.now()];
  slot.isLoading = true;
  slot.due = Infinity;
  try {
    slot.data = await call(`read/${name}`, body, AbortSignal.timeout(READ_TIMEOUT_MS));
    slot.error = undefined;
    slot.isCurrent = body === slot.body;
  } catch (error) {
    slot.error = /** @type {Failure} */ (error);
    if (!slot.isCurrent) slot.data = undefined;
  }
  slot.isLoading = false;
  // A slow read, such as one of large values, is repeated less often. `load` is slow only because
  // it counts calls for a second.
  const slow = slot.error ? 0 : Math.min(REFRESH_MS.slow, 10 * (performance.now() - began));
  const isLive = name === 'overview' || name === 'load';
  const pause = isLive ? REFRESH_MS.overview : Math.max(REFRESH_MS.other, slow);
  slot.due = Math.min(slot.due, performance.now() + pause);
  redraw();
}

/** @param {string} path @param {string} body @param {AbortSignal | null} signal */
async function call(path, body, signal) {
  const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
  let response, value;
  try {
    response = await fetch(`/api/${path}`, { method: 'POST', headers, body, signal });
    value = await response.json();
  } catch {
    const outcome = signal ? '' : ', so the action may or may not have taken effect';
    throw new Failure(0, `the console does not respond${outcome}`);
  } finally {
    if (!signal?.aborted) silentTicks = 0;
  }
  if (!response.ok) throw new Failure(response.status, value.error);
  return value;
}
