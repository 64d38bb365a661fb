// The Kafka module of testcontainers with the image of klamm: prints each record that is read after a restart.
"use strict";

const { KafkaContainer } = require("@testcontainers/kafka");
const { Kafka, logLevel } = require("kafkajs");
const { getContainerRuntimeClient } = require("testcontainers");

const topic = "orders";

function open(container) {
  const brokers = [`${container.getHost()}:${container.getMappedPort(9093)}`];
  return new Kafka({ brokers, logLevel: logLevel.ERROR, retry: { retries: 10 } });
}

async function produce(container, value) {
  const producer = open(container).producer();
  await producer.connect();
  await producer.send({ topic, messages: [{ value }] });
  await producer.disconnect();
}

// container.restart() also waits for a line in the log, and can miss it.
async function restart(container) {
  const { container: engine } = await getContainerRuntimeClient();
  await engine.restart(engine.getById(container.getId()), { timeout: 1000 });
}

async function consume(container, count) {
  const consumer = open(container).consumer({ groupId: "readers" });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await new Promise((resolve, reject) => {
    const eachMessage = async ({ message }) => {
      console.log(message.value.toString());
      count -= 1;
      if (count === 0) resolve();
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  await consumer.disconnect();
}

async function main(mode) {
  const image = new KafkaContainer("klamm:8.3.0");
  const container = await (mode === "kraft" ? image.withKraft() : image).start();
  try {
    await produce(container, "before");
    await restart(container);
    await produce(container, "after");
    await consume(container, 2);
  } finally {
    await container.stop();
  }
}

main(process.argv[2]).catch((error) => {
  console.error(error);
  process.exitCode = 1;
});
