// Real time for tests that use fake timers. The timers are captured when the package loads, before a test fakes them.
// @ts-nocheck: this file is older than the type check.
"use strict";

const { performance } = require("node:perf_hooks");
const { clearTimeout, setTimeout } = require("node:timers");

const UNITS_MS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000 };
const PART = /(\d+(?:\.\d+)?) *(ms|[smhdw]) */g;

/** Converts a `timeout` option to milliseconds, with the syntax of klamm's durations. */
function timeoutMs(timeout) {
  timeout ??= 10_000;
  if (Number.isFinite(timeout) && timeout >= 0) return timeout;
  const text = typeof timeout === "string" ? timeout.trim().toLowerCase().replace(/^[\d.]+$/, "$&s") : "";
  if (!text || text.replace(PART, "")) {
    throw new TypeError(`timeout must be milliseconds, or a duration such as "90s", not ${timeout}`);
  }
  return [...text.matchAll(PART)].reduce((total, [, number, unit]) => total + number * UNITS_MS[unit], 0);
}

/** Resolves to whether the promise has resolved within the limit. It keeps the process alive meanwhile. */
function resolvesWithin(promise, limitMs) {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, Math.min(limitMs, 2 ** 31 - 1), false);
    promise.then(() => resolve(true)).then(() => clearTimeout(timer));
  });
}

/** Milliseconds since the epoch. */
const now = () => performance.timeOrigin + performance.now();

module.exports = { now, resolvesWithin, timeoutMs };
