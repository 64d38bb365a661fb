// Dates and bytes inside keys and values.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { start } from "klamm";

const schemas = [
  { subject: "avro-value", schema: { type: "record", name: "File", fields: [{ name: "data", type: ["null", "string", "bytes"] }] } },
  { subject: "protobuf-value", type: "PROTOBUF", schema: 'syntax = "proto3"; message File { bytes data = 1; }' },
  { subject: "json-value", type: "JSON", schema: { type: "object" } },
];
const cluster = await start({ registry: true, seed: { schemas }, startTimeout: 300_000 });
after(() => cluster.stop());

const found = async (topic, value) => (await cluster.records(topic, { where: { value }, count: 0, timeout: 60_000 })).length;

test("a Date finds its instant in another spelling, but a string does not", async () => {
  await cluster.produce("times", { value: { at: "2026-03-04T13:00:00+01:00" } });
  const at = new Date("2026-03-04T12:00:00Z");
  assert.deepEqual([await found("times", { at }), await found("times", { at: at.toISOString() }), await found("times", { at: new Date(0) })], [1, 0, 0]);
});

test("bytes fit a field of Avro and Protobuf, and stay base64 in JSON", async () => {
  const value = { data: Buffer.from([255]) };
  const shown = { avro: { bytes: "ÿ" }, protobuf: "/w==", json: { base64: "/w==" }, plain: { base64: "/w==" } };
  for (const [topic, data] of Object.entries(shown)) {
    await cluster.produce(topic, { records: [{ value, valueSchema: topic === "plain" ? undefined : "latest" }], timeout: 60_000 });
    assert.deepEqual((await cluster.records(topic, { decode: "json" }))[0].value, { data });
    assert.deepEqual([await found(topic, value), await found(topic, { data: Buffer.from([254]) })], [1, 0], topic);
  }
});

test("a malformed list of types is refused", async () => {
  for (const types of [[], { times: "now" }, { bytes: ["?"] }]) {
    await assert.rejects(cluster.control("produce", { topic: "plain", value: "tea", types }), { status: 400 });
  }
});
