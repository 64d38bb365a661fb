// For node:test: `import "klamm/node-test"` before the tests of a file.
// @ts-nocheck: this file is older than the type check.
"use strict";

const { afterEach, beforeEach } = require("node:test");
const { prepare } = require("./lib/command.js");
const { watcherOf } = require("./lib/watcher.js");

const running = new WeakMap();

prepare();

beforeEach(async (t) => {
  running.set(t, watcherOf().begin(() => (t.error ? "failed" : t.passed ? "passed" : undefined), t.fullName));
  // Some releases of Node omit afterEach after t.skip().
  t.after(() => running.has(t) && watcherOf().end(running.get(t), "skipped"));
  await running.get(t).begun;
});

afterEach(async (t) => {
  const test = running.get(t);
  running.delete(t);
  const end = async () => {
    const { error, report } = await watcherOf().end(test, t.error ? "failed" : "passed");
    for (const line of report ? report.split("\n") : []) t.diagnostic(line);
    if (error) throw error;
  };
  if (t.error) return end();
  // A hook that throws keeps the later ones from closing their clients, so this one comes last.
  t.after(end);
  // If an earlier one throws, the test ends without it.
  t.signal.addEventListener("abort", () => watcherOf().end(test, "skipped"));
});
