// Routes each order to the counter or, if it is large, to the kitchen, with kafkajs.
const { Kafka, Partitioners, logLevel } = require("kafkajs");

const fixed = process.argv.includes("--fixed");
const kafka = new Kafka({ brokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(","), logLevel: logLevel.WARN });
const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
const consumer = kafka.consumer({ groupId: "router" });

async function route({ message }) {
  if (fixed && message.value === null) return; // Bug: error-at-tombstone
  const text = message.value.toString();
  let order;
  try {
    order = JSON.parse(text);
  } catch (error) {
    console.error(`skipping offset ${message.offset}: ${error}`);
    return;
  }
  const value = JSON.stringify({ order: order.id, cups: order.cups, routedAt: new Date() });
  try {
    await producer.send({ topic: order.cups > 2 ? "kitchen" : "counter", messages: [{ key: message.key, value }] });
  } catch (error) {
    console.error(`cannot route order ${order.id}: ${error}`);
    if (fixed) throw error; // Bug: send-error-only-logged
  }
}

async function main() {
  process.once("SIGTERM", async () => {
    await consumer.disconnect();
    await producer.disconnect();
    process.exit(0);
  });
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    if (!payload.restart) process.exit(1);
  });
  await producer.connect();
  await consumer.connect();
  await consumer.subscribe({ topic: "orders", fromBeginning: fixed }); // Bug: reset-to-latest
  await consumer.run({ eachMessage: route });
}

main();
