// Three recipes of the manual with kafkajs. Each test fails without the line that is marked "the point".
import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { Kafka, logLevel } from "kafkajs";
import { start } from "klamm";
import "klamm/node-test";

const timeout = "1m";
let cluster;
beforeEach(async () => (cluster = await start({ topics: ["orders"] })));
afterEach(() => cluster.stop());

const client = (clientId) => new Kafka({ brokers: cluster.brokers, clientId, logLevel: logLevel.NOTHING });

async function order(...values) {
  const producer = client("shop").producer({ idempotent: true }); // the point of "a lost response"
  await producer.connect();
  await producer.send({ topic: "orders", messages: values.map((value) => ({ value })) });
  await producer.disconnect();
}

/** Runs the application while `during` does. */
async function billing(clientId, charge, during) {
  const consumer = client(clientId).consumer({ groupId: "billing", maxWaitTimeInMs: 100 });
  await consumer.subscribe({ topics: ["orders"], fromBeginning: true }); // the point of "retention"
  await consumer.run({
    autoCommit: false,
    eachMessage: async ({ topic, partition, message }) => {
      await charge(String(message.value));
      const offset = String(Number(message.offset) + 1);
      await consumer.commitOffsets([{ topic, partition, offset }]); // the point of "a dead member": after the work
    },
  });
  await during().finally(() => consumer.disconnect());
}

test("a lost response", async () => {
  await cluster.fault("lose_response", { api: "Produce", topic: "orders" });
  await order("tea");
  assert.deepEqual((await cluster.records("orders")).map(({ value }) => String(value)), ["tea"]);
});

test("a dead member", async () => {
  const charged = [];
  let die, release;
  const [died, released] = [new Promise((resolve) => (die = resolve)), new Promise((resolve) => (release = resolve))];
  const chargeAndDie = (value) => (value === "milk" ? (die(), released) : charged.push(value));
  await order("tea", "milk", "rice");
  await billing("first", chargeAndDie, async () => {
    await died;
    const silence = await cluster.fault("hold", { clientId: "first", side: "request", times: 0, optional: true });
    try {
      assert.equal((await cluster.expel("billing")).members[0].clientId, "first");
      await billing("second", (value) => charged.push(value), () => cluster.wait({ group: "billing", lag: 0, timeout }));
      assert.deepEqual(charged, ["tea", "milk", "rice"]);
    } finally {
      await silence.clear();
      release();
    }
  });
});

test("retention", async () => {
  const charged = [];
  const runWith = (value) =>
    billing("billing", (each) => charged.push(each), async () => {
      await cluster.wait({ group: "billing", members: 1, timeout });
      await order(value);
      await cluster.wait({ group: "billing", lag: 0, timeout });
    });
  await runWith("tea");
  await order("too old");
  await cluster.advance("8d");
  await order("milk");
  await runWith("rice");
  assert.deepEqual(charged, ["tea", "milk", "rice"]);
});
