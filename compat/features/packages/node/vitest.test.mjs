import { Kafka } from "kafkajs";
import { start } from "klamm";
import { expect, test } from "vitest";

test("an order arrives", async () => {
  const cluster = await start({ topics: ["orders"] });
  const producer = new Kafka({ brokers: cluster.brokers }).producer();
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: "tea" }] });
  await producer.disconnect();
  expect(await cluster.records("orders")).toMatchObject([{ value: Buffer.from("tea") }]);
  await cluster.stop();
}, 120_000);
