import { test } from "node:test";
import { Kafka } from "kafkajs";
import { start } from "klamm";
import "klamm/node-test";

test("an order arrives", async (t) => {
  const cluster = await start({ topics: ["orders"] });
  t.after(() => cluster.stop());
  const producer = new Kafka({ brokers: cluster.brokers }).producer();
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: "tea" }] });
  await producer.disconnect();
  await cluster.wait({ topic: "orders", records: 1 });
});
