// @ts-check
// Each control against a real klamm. tsc checks this file too, which keeps the types true.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import { ControlError, start } from "klamm";

const folder = mkdtempSync(path.join(tmpdir(), "klamm-test-"));
const seed = path.join(folder, "sööd.json");
const records = [
  { key: "tea", value: "old" },
  { key: "tea", value: { base64: "/wA=" }, headers: { trace_id: "é" } },
  { key: "milk", value: null },
];
const schema = JSON.stringify({ type: "record", name: "A", fields: [{ name: "in_cents", type: "int" }] });
const topics = [
  { name: "prices", config: { "cleanup.policy": "compact" }, records },
  { name: "payments", value_schema: "latest", records: [{ key: "a", value: { in_cents: 350 } }] },
];
writeFileSync(seed, JSON.stringify({ topics, schemas: [{ subject: "payments-value", schema }] }));
const settings = { "group.initial.rebalance.delay.ms": 0 };
const cluster = await start({ brokers: 3, seed, registry: true, settings, startTimeout: 300_000 });
const slow = { timeout: 60_000 };
after(() => cluster.stop().finally(() => rmSync(folder, { recursive: true })));

test("it has the addresses", () => {
  assert.deepEqual(cluster.brokers, cluster.nodes.map((node) => node.address));
  assert.equal(cluster.clientConfig["bootstrap.servers"], cluster.bootstrapServers);
  assert.match(cluster.registry ?? "", /^http:/);
});

test("records are bytes, or the content of a schema", async () => {
  const [, tea, milk] = await cluster.records("prices", { partition: 0, ...slow });
  assert.deepEqual([tea.offset, tea.key, tea.value, milk.value], [1, Buffer.from("tea"), Buffer.from([255, 0]), null]);
  assert.deepEqual(tea.headers, [{ name: "trace_id", value: Buffer.from("é") }]);
  const [payment] = await cluster.records("payments", { decode: true, ...slow });
  assert.deepEqual([payment.key, payment.value, payment.valueSchema?.id], [Buffer.from("a"), { in_cents: 350 }, 1]);
});

test("a wait that times out says what it saw, also with fake timers and without fetch", async (t) => {
  t.mock.timers.enable();
  t.mock.method(globalThis, "fetch", () => assert.fail("fetch"));
  const error = await cluster.wait({ topic: "prices", records: 9, timeout: 500 }).catch((cause) => cause);
  assert.ok(error instanceof ControlError);
  assert.equal(error.status, 408);
  assert.match(error.message, /^wait timed out after 0.5 s/);
  assert.equal((await cluster.wait({ topic: "prices", records: 3, timeout: "1m" })).records, 3);
});

test("a fault counts its hits", async () => {
  const fault = await cluster.fault("lose_request", { api: "ApiVersions", clientId: "t" });
  assert.equal(await fault.hits(), 0);
  const [host, port] = cluster.brokers[0].split(":");
  const socket = net.connect(Number(port), host).on("error", () => {});
  socket.write(Buffer.from("0000000b" + "00120000" + "00000001" + "000174", "hex"));
  await once(socket, "connect");
  assert.equal((await cluster.wait({ fault, ...slow })).hits, 1);
  socket.destroy();
  assert.equal(await fault.clear(), 1);
  assert.equal((await cluster.report()).faults[0].isOptional, false);
  assert.deepEqual((await cluster.clear()).rules, []);
});

test("the controls of groups", async () => {
  assert.deepEqual((await cluster.wait({ group: "billing", members: 0, missingOk: true, ...slow })).members, []);
  assert.deepEqual(await cluster.events("billing"), []);
  await assert.rejects(cluster.expel("billing", { clientId: "a", ...slow }), { status: 404 });
  await assert.rejects(cluster.rebalance("billing", slow), { status: 404 });
});

test("the controls of the whole cluster", async () => {
  const snapshot = await cluster.snapshot(slow);
  assert.equal((await cluster.compact("prices", slow)).removedRecords, 1);
  assert.equal((await cluster.advance(1000, slow)).deletedRecords, 0);
  assert.equal((await cluster.advance("8d", slow)).deletedRecords, 1);
  assert.equal((await cluster.restore(snapshot, slow)).rejoinedMembers, 0);
  assert.equal((await cluster.records("prices", slow)).length, 3);
  await cluster.createTopic("orders", { partitions: 2, replicationFactor: 3, config: { "retention.ms": 1 }, ...slow });
  assert.equal((await cluster.move({ topic: "orders", partition: 1, to: 2, ...slow })).leader, 2);
  // @ts-expect-error: the server refuses it, too
  await assert.rejects(cluster.reset({ keep: ["topics"] }), /each item of keep/);
  await cluster.reset({ keep: ["users", "acls"], ...slow });
  await assert.rejects(cluster.records("orders"), { status: 404 });
  assert.equal((await cluster.node(3, "kill", slow)).isRunning, false);
});

test("stop ends the process, and fails once for a rule that never applied", async () => {
  await cluster.fault("hold", { api: "Produce", node: 1, optional: true });
  await cluster.fault("hold", { api: "EndTxn", node: 1 });
  await assert.rejects(cluster.stop(), /^Error: fault 3 .*EndTxn.* never applied/);
  await cluster[Symbol.asyncDispose]();
  assert.throws(() => process.kill(cluster.nodes[0].pid, 0), { code: "ESRCH" });
  const [host, port] = cluster.brokers[0].split(":");
  await assert.rejects(once(net.connect(Number(port), host), "connect"), { code: "ECONNREFUSED" });
  await assert.rejects(cluster.report(), /the cluster has been stopped/);
});
