// @ts-check
'use strict';
// Replaces each way to read a clock, for the code of simulated hosts.

const { File } = require('node:buffer');
const crypto = require('node:crypto');
const os = require('node:os');
const { contexts, intercept, onConstruct, replace } = require('./context.js');

/** @typedef {import('./context.js').Context} Context */

const RealDate = Date;
const VirtualDate = withVirtualTime(RealDate);
// Libraries recognize a date by comparing its constructor with `Date`.
globalThis.Date = VirtualDate;
if (RealDate.prototype.constructor === RealDate) RealDate.prototype.constructor = VirtualDate;

/** @param {Context} context */
function wallClock({ process, host }) {
  return process.run.wallClock(host);
}

replace([RealDate], 'now', wallClock);
replace([performance], 'now', ({ process }) => process.run.now);
replace([process, os], 'uptime', ({ process }) => process.run.now / 1000);
replace([process.hrtime], 'bigint', ({ process }) => BigInt(process.run.now) * 1_000_000n);
replace([process], 'hrtime', ({ process }, [seconds, nanos] = [0, 0]) => {
  const time = process.run.now - seconds * 1000 - nanos / 1e6;
  return [Math.floor(time / 1000), (time % 1000) * 1e6];
});

replaceGetter(Object.getPrototypeOf(performance), 'timeOrigin', (real) => {
  const run = contexts.getStore()?.process.run;
  return run ? run.wallClock('scenario') - run.now : real;
});
intercept(performance, 'mark', ({ process }, real, [name, options]) =>
  real(name, { ...options, startTime: options?.startTime ?? process.run.now }),
);
intercept(performance, 'measure', ({ process }, real, [name, options, end]) => {
  if (end !== undefined || options?.end !== undefined || options?.duration !== undefined)
    return real(name, options, end);
  const given = typeof options === 'string' ? { start: options } : options;
  return real(name, { ...given, end: process.run.now });
});

// Without an argument, a format shows the current time.
const { prototype: formats } = Intl.DateTimeFormat;
intercept(formats, 'formatToParts', (context, real, [date = wallClock(context)]) => real(date));
replaceGetter(formats, 'format', (real) => (/** @type {unknown} */ date) => {
  const context = contexts.getStore();
  return real(context && date === undefined ? wallClock(context) : date);
});

intercept(crypto, 'randomUUIDv7', (context, real, args) => {
  const time = wallClock(context).toString(16).padStart(12, '0');
  return `${time.slice(0, 8)}-${time.slice(8)}${real(...args).slice(13)}`;
});

/** @type {WeakMap<object, number>} */
const fileTimes = new WeakMap();
onConstruct(File, (context, file, [, options]) => {
  if (options?.lastModified === undefined) fileTimes.set(file, wallClock(context));
});
replaceGetter(File.prototype, 'lastModified', (real, file) => fileTimes.get(file) ?? real);

const { Temporal } = /** @type {any} */ (globalThis);
if (Temporal) {
  const { Now, Instant } = Temporal;
  /** @param {unknown} zone */
  const inZone = (zone = (Now.timeZoneId ?? Now.timeZone)()) =>
    Now.instant().toZonedDateTimeISO(zone);
  replace([Now], 'instant', (context) => Instant.fromEpochMilliseconds(wallClock(context)));
  replace([Now], 'zonedDateTimeISO', (_, zone) => inZone(zone));
  replace([Now], 'plainDateTimeISO', (_, zone) => inZone(zone).toPlainDateTime());
  replace([Now], 'plainDateISO', (_, zone) => inZone(zone).toPlainDate());
  replace([Now], 'plainTimeISO', (_, zone) => inZone(zone).toPlainTime());
}

/**
 * @param {object} owner
 * @param {string} name
 * @param {(real: any, self: object) => unknown} change
 */
function replaceGetter(owner, name, change) {
  const real = Object.getOwnPropertyDescriptor(owner, name)?.get;
  if (!real) return;
  Object.defineProperty(owner, name, {
    get() {
      return change(real.call(this), this);
    },
  });
}

/** @param {DateConstructor} type */
function withVirtualTime(type) {
  return new Proxy(type, {
    construct(real, args, target) {
      const context = args.length === 0 && contexts.getStore();
      return Reflect.construct(real, context ? [wallClock(context)] : args, target);
    },
    apply(real) {
      const context = contexts.getStore();
      return context ? new real(wallClock(context)).toString() : real();
    },
  });
}

/**
 * Fake timers may have installed their own `Date`, or restored the original one.
 * @returns {() => void} puts their own back
 */
function ensureVirtualDate() {
  if (Date === RealDate) globalThis.Date = VirtualDate;
  const before = Date;
  if (before !== VirtualDate) globalThis.Date = withVirtualTime(before);
  return () => void (globalThis.Date = before);
}

exports.ensureVirtualDate = ensureVirtualDate;
