// Draws the timeline of a run. Times are nanoseconds of virtual time. Strings from the run's data
// are inserted into the document only through `textContent` and attributes.
//
// The run of an application opens on its calls, attempts and leases, with a list of them. A run of
// the core's simulator opens on its failure and its leaders.

/**
 * @typedef {object} Item A bar: a leadership, a fault, a call, an attempt, a lease or a note.
 * @property {number} machine Counted from 0.
 * @property {number} from
 * @property {number} to In the data, null if the item was open at the end of the run.
 * @property {string} kind Its CSS class.
 * @property {string} text
 * @property {string} [band] What it stands for. An item of `calls` without a band is a call.
 * @property {?number} [group]
 * @property {number} [term]
 * @property {boolean} [isOpen]
 * @property {boolean} [isRepeated] Whether the job of this attempt has other attempts.
 * @property {string} [why] Why the failure involves this call.
 * @property {number} [row]
 *
 * @typedef {object} Data
 * @property {string} seed
 * @property {string} plan
 * @property {?string} failure
 * @property {?number} moment The time of the failure.
 * @property {number} end
 * @property {number} machines
 * @property {number} members The machines after the members are client nodes.
 * @property {string[]} [names] The hosts of an application. Other machines are n1, n2 and so on.
 * @property {[number, string][]} faults The time and description of each injected fault.
 * @property {Item[]} spans
 * @property {Item[]} calls
 * @property {[number, string][]} involved Positions in `calls`, each with its reason.
 * @property {[string, number][]} [omitted] The bands that lack their first items, and how many.
 *
 * @typedef {{ items: Item[], rows: number }} Band
 *
 * @typedef {object} Lane
 * @property {number} machine
 * @property {Band} faults
 * @property {Band} leaders
 * @property {Item[]} marked The items that have a row of their own.
 * @property {[string, Band][]} bands The other items, by the name of their band.
 */

const SECOND = 1e9;
/** Sizes in pixels: the heights of a row with and without text, and a histogram column's width. */
const [ROW, THIN, COLUMN] = [18, 6, 4];
const CALL_ROWS_MAX = 6;
/** If a lane has more rows of leaders than this, they are drawn without text. */
const LEADER_ROWS_MAX = 6;
/** If a lane has more calls in view than this, they are drawn as a histogram. */
const CALLS_MAX = 500;
/** How many of the failure's calls, or results of a search, get their own row. */
const MARKED_MAX = 20;
/** The lengths of the list of events, and of the list of jobs that ran more than once. */
const [EVENTS_MAX, REPEATED_MAX] = [300, 6];
/** The title of a traceback, and the margin of an exception group. */
const PYTHON_DECORATION = / *(\+ Exception Group )?Traceback \(most recent call last\):|^ *\| /gm;
const BANDS = ['attempt', 'lease', 'call', 'note'];

/** @type {(id: string) => any} */
const $ = (id) => document.getElementById(id);
/** @type {Data} */
const data = JSON.parse($('data').textContent);
/** @type {(machine: number) => string} */
const nameOf = (machine) => data.names?.[machine] ?? `n${machine + 1}`;
const isApplication = data.names !== undefined;
const longestName = Math.max(5, ...(data.names ?? []).map((name) => name.length));
/** The width of the name column, in pixels. */
const LEFT = isApplication ? 84 + 9 * longestName : 64;
for (const item of [...data.spans, ...data.calls]) {
  item.isOpen = item.to === null;
  item.to ??= data.end;
}
const involved = data.involved.map(([place, why]) => Object.assign(data.calls[place], { why }));
const marked = [...new Set(involved)].slice(0, MARKED_MAX);
data.calls.sort((a, b) => a.from - b.from);
const leaders = data.spans.filter((span) => span.kind === 'leader').sort((a, b) => a.from - b.from);
const spans = data.spans.flatMap(splitIfDeposed).sort((a, b) => a.from - b.from);
/** @type {Item[]} */
const faults = data.faults.map(([at, text]) => {
  return { machine: -1, from: at, to: at, kind: 'fault', text };
});
/** The order of the lanes. An application's hosts with calls come first. */
const machines = [...Array(data.machines).keys()];
const callers = new Set(data.calls.map((call) => call.machine));
if (isApplication) machines.sort((a, b) => Number(callers.has(b)) - Number(callers.has(a)));
const headline = data.failure?.split('\n')[0] ?? '';

let view = { from: 0, to: data.end };
/** @type {Lane[]} */
let lanes = [];
/** The selected items, and the faults between them. @type {Item[]} */
let events = [];
/** @type {Map<Element, Item>} */
let drawn = new Map();
let width = 0;
let frame = 0;

/** Splits a leader's bar at the time when another member begins to lead in a later term.
 * @type {(span: Item) => Item[]} */
function splitIfDeposed(span) {
  if (span.kind !== 'leader') return [span];
  const next = leaders.find((other) => other.group === span.group && other.term > span.term);
  if (!next || next.from >= span.to) return [span];
  const from = Math.max(span.from, next.from);
  const text = `deposed by ${nameOf(next.machine)}, but still ${span.text}`;
  return [{ ...span, to: from, isOpen: false }, { ...span, from, kind: 'deposed', text }];
}

/** Gives each item the first free row, or else the row that is free soonest.
 * @type {(items: Item[], rowsMax?: number) => Band} */
function pack(items, rowsMax = Infinity) {
  const ends = [];
  for (const item of items) {
    let row = ends.findIndex((end) => end <= item.from);
    if (row < 0) row = ends.length < rowsMax ? ends.length : ends.indexOf(Math.min(...ends));
    ends[row] = Math.max(ends[row] ?? 0, item.to);
    item.row = row;
  }
  return { items, rows: ends.length };
}

/** Finds a text. Whole words take precedence, so that `order-1` does not find `order-12`.
 * @type {(items: Item[], text: string) => Item[]} */
function search(items, text) {
  if (!text) return items;
  const literal = text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
  const matching = (pattern) => items.filter((item) => pattern.test(item.text));
  const words = matching(new RegExp(`(?<!\\w)${literal}(?!\\w)`, 'i'));
  return words.length ? words : matching(new RegExp(literal, 'i'));
}

/** The period that some items cover. @type {(items: Item[]) => { from: number, to: number }} */
const periodOf = (items) => ({
  from: items.reduce((first, item) => Math.min(first, item.from), Infinity),
  to: items.reduce((last, item) => Math.max(last, item.to), 0),
});

/** Builds the lanes from the items that the filters select. */
function select() {
  const groups = $('groups').value.split(' ').filter(Boolean).map(Number);
  const shown = (item) => !groups.length || item.group === null || groups.includes(item.group);
  const filter = $('filter').value.trim();
  const calls = search(data.calls.filter(shown), filter);
  const marksAll = isApplication && filter && calls.length <= MARKED_MAX;
  const showsLeaders = !isApplication || $('leaders').checked;
  const leaderships = spans.filter((span) => showsLeaders && span.term !== undefined);
  lanes = machines.map((machine) => {
    const own = (items) => items.filter((item) => item.machine === machine);
    const bands = Map.groupBy(marksAll ? [] : own(calls), (item) => item.band ?? 'call');
    const names = BANDS.filter((name) => bands.has(name));
    return {
      machine,
      faults: pack(own(spans).filter((span) => span.term === undefined)),
      leaders: pack(own(leaderships).filter(shown)),
      marked: own(marksAll ? calls : marked),
      bands: names.map((name) => [name, pack(bands.get(name), CALL_ROWS_MAX)]),
    };
  });
  const { from, to } = periodOf(calls);
  const between = faults.filter((fault) => !filter || (fault.from >= from && fault.from <= to));
  events = [...between, ...calls].sort((a, b) => a.from - b.from);
  draw();
}

/** @type {(time: number) => number} */
const x = (time) => LEFT + ((time - view.from) / (view.to - view.from)) * (width - LEFT);
/** @type {(item: Item) => boolean} */
const inView = (item) => item.to >= view.from && item.from <= view.to;
/** @type {(time: number, digits?: number) => string} */
const seconds = (time, digits = isApplication ? 3 : 6) => `${(time / SECOND).toFixed(digits)} s`;

/** @type {(item: Item) => string} */
function describe(item) {
  const place = item.machine < 0 ? 'fault' : nameOf(item.machine);
  const group = typeof item.group === 'number' ? `, g${item.group}` : '';
  const long = item.to > item.from ? ` for ${((item.to - item.from) / 1e6).toFixed(3)} ms` : '';
  const time = `${seconds(item.from)}${item.isOpen ? ' until the end of the run' : long}`;
  return `${place}${group}, at ${time}: ${item.text}${item.why ? ` (${item.why})` : ''}`;
}

/** @type {(tag: string, attributes: object, text?: string, parent?: Element) => Element} */
function add(tag, attributes, text = '', parent = $('lanes')) {
  const element = document.createElementNS(parent.namespaceURI, tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.textContent = text;
  return parent.appendChild(element);
}

/** Draws a bar, and returns its edges.
 * @type {(item: Item, y: number, height: number, least?: number) => [number, number]} */
function bar(item, y, height, least = 2) {
  const left = Math.max(LEFT, x(item.from));
  const right = Math.max(left + least, Math.min(width, x(item.to)) - 1);
  const shape = { x: left, y, width: right - left, height, rx: 2 };
  const access = { tabindex: 0, role: 'img', 'aria-label': describe(item) };
  const kind = item.why ? 'involved' : `${item.kind}${item.isRepeated ? ' repeated' : ''}`;
  drawn.set(add('rect', { ...shape, ...access, class: kind }), item);
  return [left, right];
}

/** Writes as much of a text as fits into `room` pixels.
 * @type {(text: string, room: number, attributes: object) => void} */
function label(text, room, attributes) {
  const fits = Math.floor(room / 6.6);
  if (fits >= 5) add('text', attributes, text.length > fits ? `${text.slice(0, fits - 1)}…` : text);
}

/** Like the next three functions, draws at `y` and returns the height.
 * @type {(band: Band, y: number, row: number) => number} */
function drawSpans(band, y, row) {
  for (const item of band.items.filter(inView)) {
    const top = y + item.row * row;
    const [left, right] = bar(item, top, row - 2);
    const text = item.band === 'attempt' ? splitAttempt(item).rest : item.text;
    if (row === ROW) label(text, right - left - 4, { x: left + 4, y: top + 12 });
  }
  return band.rows * row;
}

/** @type {(calls: Item[], y: number) => number} */
function drawMarked(calls, y) {
  calls.forEach((call, row) => {
    if (!inView(call)) return;
    const [left, right] = bar(call, y + row * ROW + 1, ROW - 4, 6);
    const text = call.why ? `${marked.indexOf(call) + 1}. ${call.text}` : call.text;
    const style = { y: y + row * ROW + 12, class: call.why ? 'alarm halo' : '' };
    const [before, after] = [left - LEFT, width - right];
    const inside = right - left - 4;
    if (Math.max(before, after) < inside) label(text, inside, { ...style, x: left + 4 });
    else if (after > before) label(text, after * 0.85, { ...style, x: right + 6 });
    else label(text, before * 0.85, { ...style, x: left - 6, 'text-anchor': 'end' });
  });
  return calls.length * ROW;
}

/** @type {(name: string, band: Band, y: number) => number} */
function drawBand(name, band, y) {
  if (!isApplication) return drawCalls(name, band, y, THIN);
  add('text', { x: LEFT - 6, y: y + 12, class: 'faint', 'text-anchor': 'end' }, `${name}s`);
  const row = name === 'call' ? Math.max(THIN, ROW / band.rows) : ROW;
  return drawCalls(name, band, y, row);
}

/** @type {(name: string, band: Band, y: number, row: number) => number} */
function drawCalls(name, band, y, row) {
  const calls = band.items.filter(inView);
  if (calls.length <= CALLS_MAX) return drawSpans(band, y, row);
  const height = band.rows * row;
  const columnOf = (call) => Math.floor(Math.max(0, x(call.from) - LEFT) / COLUMN);
  const columns = [...Map.groupBy(calls, columnOf)];
  const most = Math.max(...columns.map(([, members]) => members.length));
  for (const [column, members] of columns) {
    const bad = members.filter((call) => !['ok', 'note'].includes(call.kind)).length;
    const text = `${members.length} ${name}s begin, ${bad} of them not ok. Zoom in to see each.`;
    const item = { machine: members[0].machine, from: members[0].from, to: 0, kind: 'ok', text };
    for (const [kind, count] of [['ok', members.length], ['unknown', bad]]) {
      const tall = Math.ceil(((height - 2) * count) / most);
      const shape = { x: LEFT + column * COLUMN, y: y + height - 2 - tall, height: tall };
      if (count) drawn.set(add('rect', { ...shape, width: COLUMN - 1, class: kind }), item);
    }
  }
  return height;
}

function drawAxis() {
  const least = ((view.to - view.from) * 110) / (width - LEFT);
  const power = 10 ** Math.floor(Math.log10(least));
  const step = [1, 2, 5, 10].map((factor) => factor * power).find((size) => size >= least);
  const digits = Math.max(0, 9 - Math.floor(Math.log10(step)));
  for (let time = Math.max(0, Math.ceil(view.from / step)) * step; time < view.to; time += step) {
    add('line', { x1: x(time), x2: x(time), y2: '100%' });
    add('text', { x: x(time) + 3, y: 16, class: 'faint' }, seconds(time, digits), $('axis'));
  }
}

function drawFaults() {
  add('text', { x: 12, y: 17, class: 'faint' }, 'faults');
  faults.filter(inView).forEach((fault, n, visible) => {
    const { from: at, text } = fault;
    const [, right] = bar(fault, 5, ROW - 2, 4);
    const next = n + 1 < visible.length ? x(visible[n + 1].from) : width;
    const limit = data.moment !== null && at < data.moment ? x(data.moment) : width;
    label(text, Math.min(next, limit) - right - 4, { x: right + 4, y: 17, class: 'faint' });
  });
}

/** Lists the first events in view. */
function drawEvents() {
  const visible = events.filter(inView);
  $('events').replaceChildren();
  for (const item of visible.slice(0, EVENTS_MAX)) {
    const button = add('button', {}, '', add('li', { class: item.kind }, '', $('events')));
    add('span', {}, seconds(item.from), button);
    add('span', {}, item.machine < 0 ? 'fault' : nameOf(item.machine), button);
    add('span', {}, item.isOpen ? `${item.text} (open at the end of the run)` : item.text, button);
    button.onclick = () => {
      $('details').textContent = describe(item);
      $('chart').focus();
      showAround([item]);
    };
  }
  const others = visible.length - EVENTS_MAX;
  if (others > 0) add('li', {}, `${others} more: search, or zoom in.`, $('events'));
  if (!visible.length) add('li', {}, 'No event in view matches.', $('events'));
}

function draw() {
  const focused = drawn.get(document.activeElement);
  width = $('chart').clientWidth;
  drawn = new Map();
  $('axis').replaceChildren();
  $('lanes').replaceChildren();
  drawAxis();
  drawFaults();
  if (isApplication) drawEvents();
  let y = ROW + 8;
  for (const lane of lanes) {
    const top = y;
    const isNamed = isApplication
      ? headline.startsWith(`"${nameOf(lane.machine)}"`)
      : new RegExp(`\\b[mn]${lane.machine + 1}\\b`).test(headline);
    const name = { x: 12, y: y + 18, class: isNamed ? 'name alarm' : 'name' };
    const isClient = lane.machine >= data.members;
    add('line', { x2: width, y1: y, y2: y });
    add('text', name, nameOf(lane.machine));
    if (isClient) add('text', { x: 12, y: y + 32, class: 'faint' }, 'client');
    y += 5;
    y += drawSpans(lane.leaders, y, lane.leaders.rows > LEADER_ROWS_MAX ? THIN : ROW);
    y += drawSpans(lane.faults, y, ROW);
    y += drawMarked(lane.marked, y);
    for (const [title, band] of lane.bands) y += drawBand(title, band, y);
    y = Math.max(y + 4, top + (isClient ? 40 : 26));
  }
  if (data.moment !== null && x(data.moment) >= LEFT) {
    add('line', { x1: x(data.moment), x2: x(data.moment), y2: '100%', class: 'alarm' });
    add('text', { x: x(data.moment) + 5, y: 17, class: 'alarm halo' }, 'failure');
  }
  $('lanes').setAttribute('height', y);
  const again = [...drawn].find(([, item]) => item === focused)?.[0];
  if (focused) (again ?? $('chart')).focus({ preventScroll: true });
}

/** Shows an interval, keeping at least half of the view inside the run.
 * @type {(from: number, to: number) => void} */
function show(from, to) {
  const long = to - from;
  const start = Math.min(Math.max(from, -long / 2), data.end - long / 2);
  view = { from: start, to: start + long };
  cancelAnimationFrame(frame);
  frame = requestAnimationFrame(draw);
}

/** @type {(factor: number, at?: number) => void} */
function zoom(factor, at = (view.from + view.to) / 2) {
  const long = view.to - view.from;
  const scale = Math.min(Math.max(long * factor, 1e4), 2 * data.end + SECOND) / long;
  show(at - (at - view.from) * scale, at + (view.to - at) * scale);
}

/** @type {(pixels: number) => void} */
function pan(pixels) {
  const time = (pixels * (view.to - view.from)) / (width - LEFT);
  show(view.from + time, view.to + time);
}

function showAll() {
  show(0, data.end * 1.06 + 1e6);
}

/** @type {(items: Item[]) => void} */
function showAround(items) {
  const { from, to } = periodOf(items);
  const margin = Math.max((to - from) / 3, SECOND / 10);
  show(Math.max(0, from - margin), to + margin);
}

/** Zooms to the failure, the calls that it involves, and the last fault before those calls. */
function showFailure() {
  const first = Math.min(data.moment, ...marked.map((call) => call.from));
  const fault = data.faults.findLast(([at]) => at <= first)?.[0] ?? 0;
  const most = headline.startsWith('liveness') ? Infinity : 10 * SECOND;
  const before = Math.min(Math.max((first - fault) * 1.3, SECOND / 2), most);
  const from = Math.max(0, first - before);
  show(from, data.moment + (data.moment - from) * 0.15 + 1e6);
}

function listen() {
  const chart = $('chart');
  const keys = {
    ArrowLeft: () => pan(-width / 8),
    ArrowRight: () => pan(width / 8),
    '+': () => zoom(0.5),
    '=': () => zoom(0.5),
    '-': () => zoom(2),
  };
  chart.onkeydown = (event) => event.ctrlKey || event.metaKey || keys[event.key]?.();
  chart.onpointermove = (event) => event.buttons === 1 && pan(-event.movementX);
  const onWheel = (event) => {
    if (!event.ctrlKey) return event.deltaX && pan(event.deltaX);
    event.preventDefault();
    const at = view.from + ((event.clientX - LEFT) / (width - LEFT)) * (view.to - view.from);
    return zoom(Math.exp(event.deltaY / 200), at);
  };
  chart.addEventListener('wheel', onWheel, { passive: false });
  for (const type of ['pointerover', 'focusin']) {
    chart.addEventListener(type, ({ target }) => {
      if (drawn.has(target)) $('details').textContent = describe(drawn.get(target));
    });
  }
  $('home').onclick = showFailure;
  $('all').onclick = showAll;
  $('in').onclick = keys['+'];
  $('out').onclick = keys['-'];
  $('groups').onchange = $('leaders').onchange = select;
  $('filter').oninput = () => {
    if (isApplication && $('filter').value) showAll();
    select();
  };
  window.onresize = draw;
}

/**
 * Fills the group filter. By default, it selects the groups that the involved calls use or that the
 * failure message names.
 */
function offerGroups() {
  const sorted = (groups) => [...new Set(groups)].filter((g) => g !== null).sort((a, b) => a - b);
  const named = [...headline.matchAll(/\bg(\d+)\b/g)].map((match) => Number(match[1]));
  const suspects = sorted([...named, ...involved.map((call) => call.group)]);
  const offer = (text, groups) => add('option', { value: groups.join(' ') }, text, $('groups'));
  if (suspects.length && !isApplication) offer(`involved: g${suspects.join(' g')}`, suspects);
  offer('all', []);
  for (const group of sorted(leaders.map((span) => span.group))) offer(`g${group}`, [group]);
}

/** Splits a text such as `job 17-0 of "orders", attempt 2: ...`.
 * @type {(attempt: Item) => { subject: string, id: string, rest: string }} */
function splitAttempt({ text }) {
  const [subject] = text.split(/(?<="), attempt \d/, 1);
  return { subject, id: subject.split(' ')[1], rest: text.slice(subject.length + 2) };
}

/** Offers the jobs that ran more than once, first those with an attempt of unknown outcome. */
function offerRepeated() {
  const attempts = data.calls.filter((item) => item.band === 'attempt');
  const jobs = Map.groupBy(attempts, (attempt) => splitAttempt(attempt).subject);
  const repeated = [...jobs.values()].filter((job) => job.length > 1);
  const rank = (job) => (job.some((attempt) => attempt.kind === 'unknown') ? 0 : 1);
  for (const attempt of repeated.flat()) attempt.isRepeated = true;
  for (const job of repeated.sort((a, b) => rank(a) - rank(b)).slice(0, REPEATED_MAX)) {
    const { subject, id } = splitAttempt(job[0]);
    add('button', {}, subject, $('repeated')).onclick = () => {
      $('filter').value = id;
      showAround(job);
      select();
    };
  }
  const others = repeated.length - REPEATED_MAX;
  if (others > 0) $('repeated').append(` and ${others} more`);
  $('repeated').hidden = !repeated.length;
}

/** Shows the failure without its stack, and what a long run has not kept. */
function introduceApplication() {
  document.body.className = 'application';
  document.body.style.setProperty('--names', `${longestName + 2}ch`);
  const message = (data.failure ?? '').replace(PYTHON_DECORATION, '');
  const lines = message.split('\n').filter((line) => /^\S/.test(line));
  $('failure').textContent = lines.slice(0, 3).join('\n').replace(':\n', ': ');
  $('more').textContent = 'Full report';
  $('plan').textContent = `${data.failure ?? ''}\n${data.plan}`.trim();
  const omitted = data.omitted.map(([band, count]) => `the first ${count} ${band}s`);
  $('omitted').textContent = `This run is long, so the page lacks ${omitted.join(' and ')}.`;
  $('omitted').hidden = !omitted.length;
  offerRepeated();
}

const verdict = data.failure === null ? 'passed' : `failed at ${seconds(data.moment, 3)}`;
document.title = $('title').textContent = `Seed ${data.seed} ${verdict}`;
$('failure').textContent = data.failure;
$('plan').textContent = data.plan;
$('home').hidden = data.failure === null;
for (const call of marked) {
  const margin = Math.max(call.to - call.from, 1e6) * 2;
  const button = add('button', {}, describe(call), add('li', {}, '', $('involved')));
  button.onclick = () => show(call.from - margin, call.to + margin);
}
if (isApplication) introduceApplication();
offerGroups();
listen();
if (isApplication || data.failure === null) showAll();
else showFailure();
select();
if (!isApplication) {
  $('lanes').querySelector('.involved, .name.alarm')?.scrollIntoView({ block: 'nearest' });
}
