// The checks that hold for a time, or that wait for replicas, can fail.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { start } from "klamm";

const slow = { timeout: 60_000 };
const cluster = await start({ brokers: 2, topics: [{ name: "copied", replicationFactor: 2 }], startTimeout: 300_000 });
after(() => cluster.stop());

test("a held check sees a late record", async () => {
  await cluster.wait({ topic: "late", maxRecords: 0, during: 600, timeout: 500 });
  const late = sleep(200).then(() => cluster.produce("late", "tea"));
  await assert.rejects(cluster.wait({ topic: "late", maxRecords: 0, during: 120_000 }), { status: 409 }, "wait.during");
  await late;
});

test("a long duration is not doubted", async (t) => {
  const { mock } = t.mock.method(process.stderr, "write", () => true);
  for (const by of [3_000_000, 1e-7]) await cluster.advance(by, { timeout: 3_000_000 });
  assert.deepEqual(mock.calls, []);
});

test("the wait for replicas can fail", async () => {
  assert.deepEqual(await cluster.wait({ inSync: true, topic: "copied", ...slow }), { partitions: 1 });
  await cluster.node(2, "pause", { failover: false, ...slow });
  await assert.rejects(cluster.wait({ inSync: true, timeout: 100 }), { status: 408 }, "wait.in_sync");
});
