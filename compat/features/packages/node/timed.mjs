// Prints the milliseconds from start() to the first acknowledged record. With an argument it stays until it is killed.
import { Kafka, logLevel } from "kafkajs";
import { start } from "klamm";

const began = performance.now();
const cluster = await start({ topics: ["orders"] });
const producer = new Kafka({ brokers: cluster.brokers, logLevel: logLevel.NOTHING }).producer();
await producer.connect();
await producer.send({ topic: "orders", messages: [{ value: "tea" }] });
console.log(JSON.stringify({ ms: Math.round(performance.now() - began), pid: cluster.nodes[0].pid }));
if (process.argv[2]) setInterval(() => {}, 1000);
await producer.disconnect();
