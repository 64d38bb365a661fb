// kafkajs with @kafkajs/confluent-schema-registry. See README.md for the arguments and the output.
const { Kafka, logLevel } = require("kafkajs");
const { SchemaRegistry, SchemaType } = require("@kafkajs/confluent-schema-registry");
const { readFileSync } = require("node:fs");

const [bootstrap, url, schemas, command, counts] = process.argv.slice(2);
const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.ERROR });
const registry = new SchemaRegistry({ host: url });
const FORMATS = {
  avro: [SchemaType.AVRO, "order.avsc"],
  json: [SchemaType.JSON, "order.schema.json"],
};

async function write() {
  const producer = kafka.producer();
  await producer.connect();
  for (const [topic, [type, file]] of Object.entries(FORMATS)) {
    const schema = readFileSync(`${schemas}/${file}`, "utf8");
    const { id } = await registry.register({ type, schema }, { subject: `${topic}-value` });
    const value = await registry.encode(id, { name: "javascript", count: 1 });
    await producer.send({ topic, messages: [{ value }] });
  }
  await producer.disconnect();
}

async function read(counts) {
  const consumer = kafka.consumer({ groupId: "javascript" });
  await consumer.connect();
  await consumer.subscribe({ topics: Object.keys(counts), fromBeginning: true });
  let missing = Object.values(counts).reduce((sum, count) => sum + count, 0);
  await new Promise((resolve, reject) => {
    consumer.run({
      eachMessage: async ({ topic, message }) => {
        try {
          const { name, count } = await registry.decode(message.value);
          console.log(JSON.stringify([topic, name, count]));
        } catch (error) {
          reject(error);
        }
        if (--missing === 0) resolve();
      },
    });
  });
  await consumer.disconnect();
}

(command === "write" ? write() : read(JSON.parse(counts))).catch((error) => {
  console.error(error);
  process.exit(1);
});
