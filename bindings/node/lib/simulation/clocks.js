// @ts-check
'use strict';
// Replaces each way to read a clock, for the code of simulated hosts.

const os = require('node:os');
const { contexts, intercept, replace } = require('./context.js');

/** @typedef {import('./context.js').Context} Context */

const RealDate = Date;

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
 * @param {(real: any) => unknown} change
 */
function replaceGetter(owner, name, change) {
  const real = Object.getOwnPropertyDescriptor(owner, name)?.get;
  if (!real) return;
  Object.defineProperty(owner, name, {
    get() {
      return change(real.call(this));
    },
  });
}

/**
 * Replaces `Date` itself. Returns a function that restores it, because `date.constructor` differs
 * from the replacement.
 */
function replaceDate() {
  const before = Date;
  globalThis.Date = new Proxy(before, {
    construct: (real, args, target) =>
      Reflect.construct(real, args.length === 0 ? [RealDate.now()] : args, target),
    apply: (real) => new real(RealDate.now()).toString(),
  });
  return () => void (globalThis.Date = before);
}

exports.replaceDate = replaceDate;
