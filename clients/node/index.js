// A Kafka-compatible cluster for a test. index.d.ts describes the interface.
"use strict";

const { ControlError, embed, post } = require("./lib/embedded.js");
const { watcherOf } = require("./lib/watcher.js");

const START_MS = 120_000;
const DISPOSE = Symbol.asyncDispose ?? Symbol.for("nodejs.asyncDispose");
/** The keys below these are names of topics and settings, or the content of records. */
const VERBATIM = new Set(["partitions", "key", "value", "client_config", "client_properties"]);

async function start(options = {}) {
  if (Object.prototype.toString.call(options) !== "[object Object]") throw new TypeError("the options must be an object");
  const { startTimeout = START_MS, ...spec } = options;
  if (!(Number.isFinite(startTimeout) && startTimeout > 0)) throw new TypeError("startTimeout must be milliseconds");
  const cluster = new Cluster(await embed(snakeCase(spec), startTimeout));
  watcherOf().started(cluster);
  spec.faults?.forEach((_, index) => watcherOf().added(cluster, index + 1));
  return cluster;
}

class Cluster {
  #url;
  #end;
  #stopping;

  constructor({ ready: { control, ...ready }, stop }) {
    Object.assign(this, camelCase(ready), { brokers: ready.bootstrap_servers.split(",") });
    this.#url = control;
    this.#end = stop;
  }

  async control(name, args = {}) {
    if (!this.#url) throw new Error(`${name} failed: the cluster has been stopped`);
    const body = snakeCase(args);
    for (const key of ["timeout", "by"]) if (typeof body[key] === "number") body[key] /= 1000;
    return camelCase(await post(this.#url, name, body));
  }

  async reset(options) {
    await this.control("reset", { timeout: 30_000, ...options });
  }

  async createTopic(topic, options) {
    await this.control("create_topic", { topic, ...options });
  }

  wait(condition) {
    return this.control("wait", { ...condition, fault: idOf(condition?.fault) });
  }

  async records(topic, options) {
    return (await this.control("records", { topic, ...options })).map((record) => ({
      ...record,
      key: record.keySchema ? record.key : bytes(record.key),
      value: record.valueSchema ? record.value : bytes(record.value),
      headers: record.headers.map(({ name, value }) => ({ name, value: bytes(value) })),
    }));
  }

  events(group, options) {
    return this.control("events", { group, ...options });
  }

  report(options) {
    return this.control("report", options);
  }

  async fault(action, keys) {
    const { id } = await this.control("fault", { do: action, ...keys });
    watcherOf().added(this, id);
    const clear = async () => (await this.clear(id)).hits;
    return { id, clear, hits: async () => (await this.wait({ fault: id, hits: 0 })).hits, [DISPOSE]: clear };
  }

  clear(fault, options) {
    return this.control("clear", { id: idOf(fault), ...options });
  }

  expel(group, options) {
    return this.control("expel", { group, ...options });
  }

  rebalance(group, options) {
    return this.control("rebalance", { group, ...options });
  }

  compact(topic, options) {
    return this.control("compact", { topic, ...options });
  }

  move(what) {
    return this.control("move", what);
  }

  node(id, action, options) {
    return this.control("node", { id, do: action, ...options });
  }

  advance(by, options) {
    return this.control("advance", { by, ...options });
  }

  snapshot(options) {
    return this.control("snapshot", options);
  }

  restore(snapshot, options) {
    return this.control("restore", { id: idOf(snapshot), ...options });
  }

  stop() {
    if (this.#stopping) return this.#stopping.catch(() => {}); // the first call has reported it
    return (this.#stopping = this.#stop());
  }

  [DISPOSE]() {
    return this.stop();
  }

  async #stop() {
    const failures = await watcherOf().stopping(this);
    this.#url = undefined;
    await this.#end();
    if (failures.length > 0) throw new Error(failures.join("\n"));
  }
}

function idOf(handle) {
  return handle?.id ?? handle;
}

function bytes(shown) {
  if (shown === null) return null;
  return typeof shown === "string" ? Buffer.from(shown) : Buffer.from(shown.base64, "base64");
}

function snakeCase(object) {
  const renamed = (key) => key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  return Object.fromEntries(Object.entries(object).map(([key, value]) => [renamed(key), value]));
}

function camelCase(value) {
  if (Array.isArray(value)) return value.map(camelCase);
  if (typeof value !== "object" || value === null) return value;
  const renamed = (key) => key.replace(/_([a-z])/g, (_, letter) => letter.toUpperCase());
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [renamed(key), VERBATIM.has(key) ? inner : camelCase(inner)]),
  );
}

module.exports = { start, ControlError };
