// Each view as a command or program, to copy.

import { api, query, url } from "./api.js";

// For POSIX shells.
export const shell = (text) => (/^[\w@%+=:,./-]+$/.test(text) ? text : `'${String(text).replace(/'/g, "'\\''")}'`);
const python = (value) => JSON.stringify(value);
// The values of a view come from its address, so a number can be any text.
const pythonNumber = (text) => (/^\d+$/.test(text) ? text : python(text));

export const curl = (path) => `curl ${shell(url(path))}`;

// Systems limit the length of a program's arguments, but `printf` is part of the shell.
const ARGUMENT_MAX = 20000;

export function curlPost(path, body) {
  const json = shell(JSON.stringify(body));
  const command = (data) => `curl -H 'Content-Type: application/json' -d ${data} ${shell(url(path))}`;
  return json.length > ARGUMENT_MAX ? `printf '%s' ${json} | ${command("@-")}` : command(json);
}

export const server = (cluster) => {
  const broker = cluster && cluster.brokers.find((each) => each.id === cluster.broker);
  return (broker && Object.values(broker.listeners)[0]) || "127.0.0.1:9092";
};

export const tool = (name, cluster, rest) => `${name}.sh --bootstrap-server ${server(cluster)} ${rest}`;

export const forTopics = (cluster) => [
  ["curl", curl(api("topics"))],
  [
    "Python",
    `from confluent_kafka.admin import AdminClient\n` +
      `print(AdminClient({"bootstrap.servers": ${python(server(cluster))}}).list_topics().topics)`,
  ],
  ["kafka-topics", tool("kafka-topics", cluster, "--describe")],
];

// Consumers are offered where they read the same records. They have no filter, and read forwards.
export function forRecords(cluster, parameters) {
  const { topic, partitions, filter, start = "newest" } = parameters;
  const limit = parameters.limit || 100;
  const [kind, position] = start.split(/:(.*)/s);
  const from = kind === "offset" ? position : kind === "newest" ? "latest" : "earliest";
  const one = partitions || null;
  const asCurl = ["curl", curl(api("records", parameters))];
  if (filter || kind === "time" || (one ? one.includes(",") : kind === "offset")) return [asCurl];
  const which = kind === "newest" ? " (new records)" : "";
  const at = one === null ? (kind === "newest" ? "" : " --from-beginning") : ` --partition ${shell(one)} --offset ${shell(from)}`;
  const offset = kind === "offset" ? pythonNumber(position) : kind === "newest" ? "OFFSET_END" : "OFFSET_BEGINNING";
  const begin =
    one === null
      ? `consumer.subscribe([${python(topic)}])`
      : `consumer.assign([TopicPartition(${python(topic)}, ${pythonNumber(one)}, ${offset})])`;
  return [
    asCurl,
    [
      `Python${which}`,
      `from confluent_kafka import OFFSET_BEGINNING, OFFSET_END, Consumer, TopicPartition\n` +
        `consumer = Consumer({"bootstrap.servers": ${python(server(cluster))}, "group.id": "look",\n` +
        `    "enable.auto.commit": False, "isolation.level": "read_uncommitted",\n` +
        `    "auto.offset.reset": ${python(kind === "newest" ? "latest" : "earliest")}})\n` +
        `${begin}\nwhile True:\n    record = consumer.poll(1)\n    if record is not None:\n` +
        `        print(record.partition(), record.offset(), record.key(), record.value())`,
    ],
    [
      `kafka-console-consumer${which}`,
      tool("kafka-console-consumer", cluster, `--topic ${shell(topic)}${at} --max-messages ${shell(limit)}`),
    ],
  ];
}

const ESCAPES = { "\n": "\\n", "\r": "\\r", "\t": "\\t", '"': '\\"', "\\": "\\\\" };

// Bytes in base64, or null, as an expression of Python.
function pythonBytes(base64) {
  const escaped = (byte) => ESCAPES[byte] || `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
  return base64 === null ? "None" : `b"${atob(base64).replace(/[^ -~]|["\\]/g, escaped)}"`;
}

// librdkafka's names for the partitioners that the console finds in a topic.
const PARTITIONERS = { java: "murmur2_random", librdkafka: "consistent_random", sarama: "fnv1a_random" };

function pythonProducer(cluster, { topic, partition, copies }, { key, value, headers, partitioner: learned = "java" }) {
  const pairs = headers.map(([name, data]) => `(${python(name)}, ${pythonBytes(data)})`);
  const given = [python(topic), `key=${pythonBytes(key)}`, `value=${pythonBytes(value)}`];
  if (pairs.length) given.push(`headers=[${pairs.join(", ")}]`);
  if (partition !== null) given.push(`partition=${partition}`);
  const partitioner = partition === null && key !== null ? `, "partitioner": "${PARTITIONERS[learned]}"` : "";
  const large = atob(value || "").length > 900000 ? ', "message.max.bytes": 1000000000' : "";
  return (
    `from confluent_kafka import Producer\n` +
    `producer = Producer({"bootstrap.servers": ${python(server(cluster))}${partitioner}${large}})\n` +
    `${copies > 1 ? `for _ in range(${copies}):\n    ` : ""}producer.produce(${given.join(", ")})\n` +
    `producer.flush()`
  );
}

// Bytes in base64 as a line of text; null if they are not one.
function lineOf(base64) {
  try {
    const bytes = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    return /\p{Cc}/u.test(text) ? null : text;
  } catch {
    return null;
  }
}

// The tool reads lines of text, and cannot choose a partition. Null for other records.
function consoleProducer(cluster, { topic, partition, copies }, { key, value, headers, partitioner }) {
  if (partition !== null || partitioner || copies > 1 || headers.length || value === null) return null;
  const parts = (key === null ? [value] : [key, value]).map(lineOf);
  if (parts.includes(null) || (key !== null && parts[0].includes("|"))) return null;
  const options = key === null ? "" : " --property parse.key=true --property 'key.separator=|'";
  return `printf '%s\\n' ${shell(parts.join("|"))} | ${tool("kafka-console-producer", cluster, `--topic ${shell(topic)}${options}`)}`;
}

// Only those that make the same records as `body`. `encoded`: its bytes, from /api/records/encode.
export function forProducing(cluster, body, encoded) {
  const isNumbered = body.copies > 1 && [body.key, body.value].some((part) => part && part.text.includes("{{n}}"));
  const hasCNames = encoded.headers.every(([name]) => !name.includes("\0"));
  return [
    ["curl", curlPost("/api/records", body)],
    ["Python", !isNumbered && hasCNames && pythonProducer(cluster, body, encoded)],
    ["kafka-console-producer", consoleProducer(cluster, body, encoded)],
  ].filter(([, text]) => text);
}

export const forGroup = (cluster, id) => [
  ["curl", curl(`/api/group${query({ id })}`)],
  ["kafka-consumer-groups", tool("kafka-consumer-groups", cluster, `--describe --group ${shell(id)}`)],
];

export function forReset(cluster, body) {
  const [kind, value] = body.to.split(/:(.*)/s);
  const options = {
    earliest: "--to-earliest",
    latest: "--to-latest",
    offset: `--to-offset ${shell(value)}`,
    by: `--shift-by ${shell(value)}`,
    time: `--to-datetime ${shell(new Date(Number(value)).toJSON() || value)}`,
  };
  const what = `--group ${shell(body.group)} --topic ${shell(body.topic)}`;
  return [
    ["curl", curlPost("/api/group/offsets", { ...body, preview: undefined })],
    [
      "kafka-consumer-groups",
      tool("kafka-consumer-groups", cluster, `--reset-offsets ${what} ${options[kind] || ""} --execute`),
    ],
  ];
}
