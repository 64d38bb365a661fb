// Uses the Kafka and Redpanda modules of Testcontainers for Node. See test_modules.py for what it prints.
"use strict";

const { readFileSync } = require("node:fs");
const { KAFKA_IMAGE, KafkaContainer } = require("@testcontainers/kafka");
const { RedpandaContainer } = require("@testcontainers/redpanda");
const { Kafka, logLevel } = require("kafkajs");

const topic = "orders";
const SECURE_PORT = 9096;
// Version 10 has default images, and version 12 has none. SASL with KRaft needs 7.5 or later.
const hasDefaults = KAFKA_IMAGE !== undefined;
const zookeeperImage = hasDefaults ? undefined : "confluentinc/cp-kafka:7.9.1";
const kraftImage = hasDefaults ? "confluentinc/cp-kafka:7.5.0" : "confluentinc/cp-kafka:8.1.0";
const redpandaImage = hasDefaults ? undefined : "docker.redpanda.com/redpandadata/redpanda:v25.2.1";

async function roundTrip(options) {
  const kafka = new Kafka({ ...options, logLevel: logLevel.NOTHING });
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic, messages: [{ value: "hello" }] });
  await producer.disconnect();
  // A consumer disconnects only after its pending fetch.
  const consumer = kafka.consumer({ groupId: "readers", maxWaitTimeInMs: 50 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  const message = await new Promise((resolve, reject) => {
    consumer.run({ eachMessage: async (each) => resolve(each.message) }).catch(reject);
  });
  await consumer.disconnect();
  console.log(`record: ${message.value}`);
}

async function listTopics(container) {
  const command = "kafka-topics --bootstrap-server localhost:9092 --list --exclude-internal";
  const { exitCode, output } = await container.exec(command.split(" "));
  console.log(`exec: ${exitCode} ${output.trim()}`);
}

async function usePlain(definition) {
  const container = await definition.start();
  await roundTrip({ brokers: [`${container.getHost()}:${container.getMappedPort(9093)}`] });
  await listTopics(container);
  await container.stop();
}

async function useSecured(definition) {
  const store = { content: readFileSync("server.p12"), passphrase: "store-secret" };
  const sasl = { mechanism: "SCRAM-SHA-512", user: { name: "alice", password: "alice-secret" } };
  const container = await definition.withSaslSslListener({ port: SECURE_PORT, sasl, keystore: store }).start();
  const login = (password) => ({
    brokers: [`${container.getHost()}:${container.getMappedPort(SECURE_PORT)}`],
    ssl: { ca: [readFileSync("server.crt")] },
    sasl: { mechanism: "scram-sha-512", username: "alice", password },
  });
  await roundTrip(login("alice-secret"));
  await listTopics(container);
  await roundTrip(login("wrong")).catch((error) => {
    if (error.name !== "KafkaJSSASLAuthenticationError") throw error;
    console.log("wrong password: refused");
  });
  await container.stop();
}

async function useRedpanda() {
  const container = await new RedpandaContainer(redpandaImage).start();
  await roundTrip({ brokers: [container.getBootstrapServers()] });
  const response = await fetch(`${container.getSchemaRegistryAddress()}/subjects/orders-value/versions`, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ schema: '"string"' }),
  });
  console.log(`schema: ${(await response.json()).id}`);
  await container.stop();
}

const scenarios = {
  zookeeper: () => usePlain(new KafkaContainer(zookeeperImage)),
  kraft: () => usePlain(new KafkaContainer(hasDefaults ? undefined : kraftImage).withKraft()),
  "zookeeper-sasl": () => useSecured(new KafkaContainer(zookeeperImage)),
  "kraft-sasl": () => useSecured(new KafkaContainer(kraftImage).withKraft()),
  redpanda: useRedpanda,
};

scenarios[process.argv[2]]().catch((error) => {
  console.error(error);
  process.exit(1);
});
