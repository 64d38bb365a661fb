// Confluent's serializers for JavaScript. See ../README.md for the arguments and the output.
const { deepStrictEqual } = require("node:assert");
const { readFileSync } = require("node:fs");
const { createMutableRegistry, fromJson } = require("@bufbuild/protobuf");
const confluent = require("@confluentinc/schemaregistry");

const [url, folder, ...records] = process.argv.slice(2);
const client = new confluent.SchemaRegistryClient({ baseURLs: [url] });
const values = JSON.parse(readFileSync(`${folder}/values.json`, "utf8"));
const { VALUE } = confluent.SerdeType;
const VALIDATED = { validate: true, validateFormats: false };
const LATEST = { useLatestVersion: true };

// This library leaves logical types to the application.
function avroPayment() {
  const amount = Buffer.alloc(8);
  amount.writeBigInt64BE(-1234567890123456789n);
  const fee = Buffer.alloc(4);
  fee.writeInt32BE(12345);
  const created = Date.UTC(2026, 11, 24, 18, 0, 0, 123);
  const times = { day: -1, cutoff: 17.5 * 3600 * 1000 + 250, created, booked: created * 1000 + 456 };
  return { ...values.avro, ...times, amount, fee, note: values.avro.note.string, signature: Buffer.from([0, 255]) };
}

async function avro(record) {
  const payment = avroPayment();
  deepStrictEqual({ ...(await new confluent.AvroDeserializer(client, VALUE, {}).deserialize("avro", record)) }, payment);
  return new confluent.AvroSerializer(client, VALUE, LATEST).serialize("avro", payment);
}

async function protobuf(record) {
  const deserializer = new confluent.ProtobufDeserializer(client, VALUE, {});
  const read = await deserializer.deserialize("protobuf", record);
  const type = deserializer.fileRegistry.getMessage("shop.Payment");
  // The library knows names in camel case only from descriptors of protoc.
  const snakeCase = (name) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  const fields = Object.entries(values.protobuf).map(([name, value]) => [snakeCase(name), value]);
  const payment = fromJson(type, Object.fromEntries(fields));
  deepStrictEqual({ ...read, signature: new Uint8Array(read.signature) }, payment);
  const settings = { ...LATEST, registry: createMutableRegistry(type) };
  return new confluent.ProtobufSerializer(client, VALUE, settings).serialize("protobuf", payment);
}

async function json(record) {
  const deserializer = new confluent.JsonDeserializer(client, VALUE, VALIDATED);
  deepStrictEqual(await deserializer.deserialize("json", record), values.json);
  return new confluent.JsonSerializer(client, VALUE, { ...LATEST, ...VALIDATED }).serialize("json", values.json);
}

async function main() {
  for (const [index, exchange] of [avro, protobuf, json].entries()) {
    console.log((await exchange(Buffer.from(records[index], "base64"))).toString("base64"));
  }
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
