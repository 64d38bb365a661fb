// What the runners' integrations share, for tests that run at the same time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { start } from "klamm";
import { watcherOf } from "../lib/watcher.js";

test("a failed test does not report another test's running wait as timed out", async (t) => {
  const watcher = watcherOf();
  const [failing, waiting] = [watcher.begin(() => "failed"), watcher.begin(() => undefined)];
  const cluster = await start({ topics: ["late"], startTimeout: 300_000 });
  t.after(() => cluster.stop());
  const wait = cluster.records("late", { count: 1, timeout: 60_000 });
  const { report } = await watcher.end(failing, "failed");
  await cluster.produce("late", "tea");
  assert.equal((await wait).length, 1);
  await watcher.end(waiting, "passed");
  assert.doesNotMatch(report, /timed out/);
});
