// @ts-check
// Writing and reading test data, and running applications. tsc checks this file too, which keeps the types true.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { ApplicationError, start } from "klamm";

const binary = Buffer.from([255]);
const slow = { timeout: 60_000 };
const cluster = await start({
  registry: true,
  topics: ["empty", { name: "prices", replicationFactor: 1, records: [{ key: binary, value: { inCents: 1 } }] }],
  seed: {
    topics: [{ name: "payments", valueSchema: "latest", records: [{ value: 350 }] }],
    schemas: [{ subject: "payments-value", schema: '"long"' }],
  },
  faults: [{ do: "run", clientId: "t", times: 1, control: { name: "produce", topic: "pings", value: binary, timeout: 60_000 } }],
  startTimeout: 300_000,
});
after(() => cluster.stop());

/** Sends an ApiVersions request with the client id "t", and waits for the response. */
async function ping() {
  const [host, port] = cluster.brokers[0].split(":");
  const socket = net.connect(Number(port), host);
  socket.write(Buffer.from("0000000b" + "00120000" + "00000001" + "000174", "hex"));
  await once(socket, "data");
  socket.destroy();
}

/** @param {() => unknown} holds */
async function until(holds) {
  for (const deadline = Date.now() + slow.timeout; !holds(); await sleep(2)) assert.ok(Date.now() < deadline, `${holds}`);
}

test("records keep their bytes and their JSON keys", async () => {
  const [price] = await cluster.records("prices", { decode: "json", ...slow });
  assert.deepEqual([price.key, price.value], [binary, { inCents: 1 }]);
  const value = { inCups: 2, trace_id: "a" };
  const { records } = await cluster.produce("orders", { key: { byId: 1 }, value, headers: { traceId: binary }, timestamp: new Date(5000), ...slow });
  assert.deepEqual(records, [{ partition: 0, offset: 0, timestamp: 5000 }]);
  await cluster.produce("orders", "plain");
  await cluster.produce("orders", { values: [new Uint8Array([255]), null, '"quoted"'], key: "a", gap: 10 });
  const decoded = await cluster.records("orders", { decode: "json", count: 5 });
  assert.deepEqual(decoded.map((record) => record.value), [value, Buffer.from("plain"), binary, null, "quoted"]);
  assert.deepEqual([decoded[0].key, decoded[2].key, decoded[2].offset], [{ byId: 1 }, Buffer.from("a"), 12]);
  const [found] = await cluster.records("orders", { where: { value: { inCups: 2 }, headers: { traceId: binary } } });
  assert.equal(String(found.value), '{"inCups":2,"trace_id":"a"}');

  await cluster.produce("payments", { records: [{ value: binary, valueSchema: 1 }], serialize: false });
  const payments = await cluster.records("payments", { decode: true });
  assert.deepEqual(payments.map((record) => record.value), [350, Buffer.from([0, 0, 0, 0, 1, 255])]);
  for (const wrong of [NaN, new Map(), { at: () => {} }]) {
    await assert.rejects(cluster.produce("orders", { value: wrong }), /^TypeError: value contains .*JSON cannot express/);
  }
  // @ts-expect-error: several values need `values`
  await assert.rejects(cluster.produce("orders", ["tea"]), /\{ values \}/);
});

test("a BigInt keeps its digits", async () => {
  await cluster.produce("long", { values: [{ id: -(2n ** 63n) }, 2n ** 53n + 1n, 2n ** 53n], ...slow });
  assert.equal(String((await cluster.records("long"))[0].value), '{"id":-9223372036854775808}');
  assert.deepEqual((await cluster.records("long", { where: { value: 2n ** 53n + 1n } })).map(({ offset }) => offset), [1]);
  await assert.rejects(cluster.control("wait", { topic: "empty", timeout: 20n }), /timed out after 0.02 s/);
});

test("NaN and invalid dates are refused instead of selecting the default", async () => {
  await cluster.produce("kept", { value: "tea", ...slow });
  await assert.rejects(cluster.deleteRecords("kept", { before: NaN }), /^TypeError: before must not be NaN/);
  await assert.rejects(cluster.produce("kept", { records: [{ timestamp: new Date(NaN) }] }), /timestamp must not be Invalid Date/);
  await assert.rejects(cluster.produce("kept", { value: { at: new Date(NaN) } }), /value contains an invalid Date/);
  assert.equal((await cluster.records("kept")).length, 1);
});

test("a predicate times out even if its message cuts an emoji in two", async () => {
  await cluster.produce("emoji", { value: "🍵".repeat(200), ...slow });
  await assert.rejects(cluster.records("emoji", { where: () => false, timeout: 200 }), { status: 408, message: /🍵/ });
});

test("a predicate polls, also with fake timers", async (t) => {
  t.mock.timers.enable();
  const arrived = cluster.records("late", { where: async ({ value }) => String(value) === "milk", ...slow });
  const { transactionalId } = await cluster.produce("late", { value: "tea", transaction: "open", ...slow });
  await cluster.produce("late", "milk");
  assert.equal((await cluster.endTransaction(transactionalId, { commit: false })).state, "aborted");
  assert.deepEqual((await arrived).map(({ offset }) => offset), [1]);
  const message = "records timed out after 0.2 s: topic late has 0 of 1 matching records, among 1 committed records; " +
    "the last one has the key null and the value 'milk'";
  await assert.rejects(cluster.records("late", { where: () => false, timeout: "200ms" }), { status: 408, message });
  assert.match((await cluster.report()).timeline.at(-1)?.text ?? "", /^records topic=late .*failed: timed out after 0.2 s/);
  await assert.rejects(cluster.records("absent", { where: () => true, count: 0 }), { status: 404 });
});

test("topics and offsets", async () => {
  await cluster.produce("stock", { values: [1, 2, 3] });
  assert.equal((await cluster.seek("billing", { topic: "stock", to: new Date(1), ...slow })).lag, 3);
  await cluster.seek("billing", { topic: "stock", partition: 0, to: 1 });
  assert.deepEqual((await cluster.offsets("billing")).partitions, [{ topic: "stock", partition: 0, offset: 1, lag: 2, end: 3 }]);
  assert.equal((await cluster.addPartitions("stock", 2)).partitions, 2);
  assert.deepEqual((await cluster.deleteRecords("stock", { partition: 0, before: 2 })).partitions, [{ partition: 0, offset: 2 }]);
  await cluster.note("the database is down", { isCause: true });
  const { causes, observations, topics, groups } = await cluster.report();
  assert.deepEqual(observations.map(({ kind }) => kind), []);
  assert.deepEqual([causes[0], topics.find(({ topic }) => topic === "stock")?.isAutomatic, groups[0].state], ["the database is down", true, "Empty"]);
  assert.equal((await cluster.advance("8d", slow)).expiredOffsets, 1);
  await cluster.deleteTopic("stock");
  await assert.rejects(cluster.records("stock"), { status: 404 });
});

test("requests and failures", async () => {
  await ping();
  assert.deepEqual((await cluster.records("pings"))[0].value, binary);
  const { dropped, requests } = await cluster.requests(["ApiVersions", "*Commit"], { clientId: "t" });
  assert.deepEqual([dropped, requests[0].clientId, requests[0].response?.error_code], [0, "t", 0]);
  await cluster.fault("error", { api: "SchemaRegistry", method: "POST", path: "/subjects/*", error: 503, optional: true });
  await assert.rejects(cluster.fault("hold", { follower: "*" }), /no followers/);
  await assert.rejects(cluster.expireSessions("alice", { clientId: "a" }), /no SASL listener/);
  await assert.rejects(cluster.expireTokens(), /no SASL listener/);
  const nodes = [cluster.nodes[0].id];
  assert.deepEqual([await cluster.outage(slow), await cluster.endOutage()], [{ nodes }, { nodes }]);
});

test("a crash ends the current or next wait, once", async () => {
  const broken = new Error("broken");
  const current = cluster.wait({ topic: "empty", ...slow });
  const crashed = await cluster.run(() => Promise.reject(broken));
  await assert.rejects(current, (error) => error === broken);
  await crashed.restart();
  await until(() => !crashed.isRunning);
  await assert.rejects(cluster.records("empty", { where: () => true, ...slow }), (error) => error === broken);
  await crashed.stop();
  await cluster.run(["sh", "-c", "echo last words >&2; exit 3"]);
  const message = "the command has exited with status 3. Its last output:\nlast words";
  await assert.rejects(cluster.records("empty", { count: 1, ...slow }), { name: "ApplicationError", message });
  assert.ok((await cluster.report()).causes.includes("The application has crashed: Error: broken"));
  assert.match((await cluster.report()).text, /Its last output: last words/);
  await assert.rejects(cluster.run(["/absent"]), ApplicationError);
});

test("a function stops when its signal is aborted", async () => {
  const idle = await cluster.run((signal) => sleep(300_000, undefined, { signal }));
  await assert.rejects(idle.kill(), /kill needs a command/);
  await assert.rejects(idle.wait({ timeout: 1 }), /is still running after 0.001 s/);
  await idle.stop();
  assert.equal(await (await cluster.run(async () => 7)).wait(), 7);
});

test("a command is killed, restarted and stopped with its children", slow, async (t) => {
  const cwd = fs.mkdtempSync(path.join(tmpdir(), "klamm-test-"));
  t.after(() => fs.rmSync(cwd, { recursive: true }));
  execFileSync("mkfifo", ["held"], { cwd });
  const CHILD = `trap 'sleep 0.1; echo closed; exit' TERM; (echo "$SCHEMA_REGISTRY_URL $KAFKA_BOOTSTRAP_SERVERS $0"; exec sleep 300) 3>held & wait`;
  const application = await cluster.run(["sh", "-c", 'sh -c "$CHILD" {bootstrap_servers} & wait'], { env: { CHILD }, cwd });
  const greeting = `${cluster.registry} ${cluster.bootstrapServers} ${cluster.bootstrapServers}\n`;
  for (const isKilled of [true, false]) {
    const released = fs.promises.readFile(path.join(cwd, "held")); // this waits until sleep has ended
    await until(() => application.output);
    await (isKilled ? application.kill() : application.stop());
    await released;
    assert.equal(application.output, isKilled ? greeting : `${greeting}closed\n`);
    if (isKilled) await application.restart();
  }
  const stubborn = await cluster.run(["sh", "-c", "trap '' TERM; echo ready; sleep 300"]);
  await until(() => stubborn.output);
  await assert.rejects(cluster.wait({ topic: "empty", timeout: 50 }), { status: 408, message: /sleep 300`:\nready$/ });
  await assert.rejects(stubborn.stop({ timeout: 50 }), /has not exited after SIGTERM, and was killed/);
});

test("the report hides a command's secrets", async () => {
  const words = ["true", "--password", "a", "-Dsasl.jaas.config=b=c", "--set=API_TOKEN=d", "--topic", "tokens"];
  await (await cluster.run(words)).wait(slow);
  const shown = "`true --password <hidden> -Dsasl.jaas.config=<hidden> --set=API_TOKEN=<hidden> --topic tokens` starts";
  assert.equal((await cluster.report()).timeline.at(-2)?.text, `the application ${shown}`);
});

test("an error hides the secrets in a command's name and output", async () => {
  const application = await cluster.run(["sh", "-c", 'echo "$0"; seq 1000 | xargs; exit 1', "api_key: LEAK x"]);
  await assert.rejects(application.wait(slow), /output:\napi_key: <hidden> x\n1 2 .* 1000$/);
  const running = await cluster.run(["sh", "-c", "exec sleep 300", "api_key: LEAK x"]);
  await assert.rejects(running.wait({ timeout: 1 }), /api_key: <hidden> x` is still running/);
  await running.stop();
});

test("only the end of a long output is kept", async (t) => {
  const write = process.stdout.write.bind(process.stdout);
  // The test runner writes Buffers, and the command's output is copied as strings.
  t.mock.method(process.stdout, "write", (/** @type {string | Buffer} */ data) => typeof data === "string" || write(data));
  const noisy = await cluster.run(["sh", "-c", "head -c 10000000 /dev/zero; echo end"]);
  await noisy.wait(slow);
  assert.deepEqual([noisy.output.length, noisy.output.slice(-4)], [4 << 20, "end\n"]);
});

test("stop fails for an unseen crash, and for the failed control of an optional rule", async () => {
  await cluster.fault("run", { clientId: "t", control: "delete_topic absent", optional: true });
  await ping();
  const application = await cluster.run((signal) => once(signal, "abort").then(() => assert.fail("on its way out")));
  await assert.rejects(cluster.stop(), /its control failed: .*\nthe application has failed: .*on its way out/);
  await assert.rejects(application.restart(), /the cluster has been stopped/);
});
