// A Kafka-compatible cluster for a test. index.d.ts describes the interface.
// @ts-nocheck: this file is older than the type check.
"use strict";

const { AssertionError } = require("node:assert");
const { inspect, types } = require("node:util");
const { DISPOSE, Supervisor } = require("./lib/applications.js");
const { ControlError, describe, post } = require("./lib/control-port.js");
const { embed } = require("./lib/embedded.js");
const { ApplicationError } = require("./lib/launches.js");
const { matchingRecords } = require("./lib/record-waits.js");
const { failsOnWarnings, warn, warnAndThrow } = require("./lib/warnings.js");
const { watcherOf } = require("./lib/watcher.js");
const { camelCase, isObject, toArguments, toData, toRecord, toSpec, typesOf } = require("./lib/wire.js");

const START_MS = 120_000;
/** The default timeouts in seconds of the controls that have more than 10. */
const LONG_TIMEOUTS = { reset: 30, create_topic: 30, end_outage: 120, restore: 120 };
/** The id of the cluster of each fault and snapshot. Their own ids count from 1 in every cluster. */
const OWNERS = new WeakMap();

async function start(options = {}) {
  if (!isObject(options)) throw new TypeError("the options must be an object");
  const { startTimeout = START_MS, ownProcess = false, ...spec } = options;
  if (!(Number.isFinite(startTimeout) && startTimeout > 0)) throw new TypeError("startTimeout must be milliseconds");
  if (typeof ownProcess !== "boolean") throw new TypeError("ownProcess must be true or false");
  failsOnWarnings(); // refuses an invalid value
  return Cluster.watched(await embed(toSpec(spec), startTimeout, options.startTimeout ?? 0, ownProcess), spec.faults?.length > 0);
}

async function attach(controlUrl = process.env.KLAMM_CONTROL) {
  if (!controlUrl) throw new Error("no cluster to attach to: pass its controlUrl, or put that into KLAMM_CONTROL");
  if (typeof controlUrl !== "string" && !(controlUrl instanceof URL)) throw new TypeError("the control URL must be a string");
  failsOnWarnings(); // refuses an invalid value
  return Cluster.watched({ ready: await describe(`${controlUrl}`) }, false);
}

class Cluster {
  #url;
  #isStopped = false;
  #isAttached;
  #end;
  #stopping;
  #supervisor = new Supervisor(this);

  /** An attached cluster has no `stop`. */
  constructor({ ready: { control, ...ready }, stop }) {
    Object.assign(this, camelCase(ready), { brokers: ready.bootstrap_servers.split(",") });
    this.#url = control;
    this.#isAttached = !stop;
    this.#end = stop ?? (() => this.#supervisor.endWaits());
  }

  static async watched(host, hasRules) {
    const cluster = new Cluster(host);
    await watcherOf().started(cluster, cluster.#supervisor, { isAttached: cluster.#isAttached, hasRules });
    return cluster;
  }

  get controlUrl() {
    return this.#url;
  }

  control(name, args = {}) {
    return this.#control(name, args);
  }

  /** With `guarded`, the call is a step of a wait that already ends at a crash, and this signal ends it too. */
  async #control(name, args, guarded) {
    if (this.#isStopped) throw new Error(`${name} failed: the cluster has been stopped`);
    const [url, body] = [this.#url, toArguments({ ...optionsOf(args) })];
    body.timeout ??= LONG_TIMEOUTS[name];
    if (name === "produce" || name === "records") body.types ??= typesOf({ ...args });
    if (name === "restore") this.#idOf(args?.id);
    if (name === "reset" || name === "restore") await watcherOf().resetting();
    if (name === "expect" && Array.isArray(args.records)) {
      body.records = toData(args.records, "records");
      body.types = typesOf({ where: args.records });
      args.records.forEach((record, index) => warnOfUndefined(record, `records[${index}]`));
    }
    const scope = watcherOf().scopeId(this);
    const send = async (signal, timeout) => post(url, name, { ...body, ...(timeout && toArguments({ timeout })), scope: await scope }, signal);
    if (name === "records") warnOfUndefined(args.where, "where");
    const { result, warnings } = await (isWait(name, body) && !guarded ? this.#supervisor.guard(send) : send(guarded))
      .catch(this.#rethrow)
      .catch((error) => Promise.reject(asAssertion(name, error)));
    if (name === "node" && result.bootstrap_servers) this.#followRelocation(result);
    for (const text of warnings) warn(`klamm: ${text}`);
    if (name === "fault") watcherOf().addedRule(this);
    if (name === "expect") watcherOf().expected(this);
    const converted = camelCase(result);
    if (name === "snapshot") OWNERS.set(converted, this.clusterId);
    return converted;
  }

  #idOf(handle) {
    if (OWNERS.has(handle) && OWNERS.get(handle) !== this.clusterId) {
      warn(`klamm: the fault or snapshot ${handle.id} belongs to another cluster: use it with the cluster that has made it`);
    }
    return handle?.id ?? handle;
  }

  #followRelocation({ id, address, bootstrap_servers: servers }) {
    this.bootstrapServers = servers;
    this.brokers = servers.split(",");
    this.nodes = this.nodes.map((node) => (node.id === id ? { ...node, address } : node));
    this.clientConfig = { ...this.clientConfig, "bootstrap.servers": servers };
    this.clientProperties = { ...this.clientProperties, "bootstrap.servers": servers };
  }

  /** Throws a control's error. If the cluster was stopped during the control, the error says so first, once. */
  #rethrow = (error) => {
    if (!this.#isStopped || error?.isAfterStop) throw error;
    const message = `the cluster was stopped during a control: is an await missing? (${error?.message})`;
    const explained = error instanceof ControlError ? new ControlError(message, error.status, error.saw) : new Error(message);
    throw Object.assign(explained, { cause: error, isAfterStop: true });
  };

  run(application, options) {
    return this.#supervisor.run(application, options, watcherOf().currentTest ?? watcherOf().isInTest);
  }

  async reset(options) {
    await this.control("reset", options);
  }

  async createTopic(topic, options) {
    await this.control("create_topic", { topic, ...optionsOf(options) });
  }

  async addPartitions(topic, total, options) {
    return this.control("add_partitions", { topic, total, ...optionsOf(options) });
  }

  async deleteTopic(topic, options) {
    await this.control("delete_topic", { topic, ...optionsOf(options) });
  }

  async deleteRecords(topic, options) {
    return this.control("delete_records", { topic, ...optionsOf(options) });
  }

  async produce(topic, what, ...others) {
    const fields = typeof what === "string" || types.isUint8Array(what) ? { value: what } : what;
    if (!isObject(fields) || others.length > 0) {
      throw new TypeError("produce takes a topic, and then a string, bytes, or an object such as { key, value } or { values }");
    }
    return this.control("produce", { topic, ...fields });
  }

  async endTransaction(transactionalId, options) {
    return this.control("end_transaction", { transactionalId, ...optionsOf(options) });
  }

  async seek(group, position) {
    return this.control("seek", { group, ...optionsOf(position) });
  }

  async offsets(group, options) {
    return this.control("offsets", { group, ...optionsOf(options) });
  }

  async settlements(group, options) {
    return this.control("settlements", { group, ...optionsOf(options) });
  }

  async requests(api, options) {
    return this.control("requests", { api, ...optionsOf(options) });
  }

  async expect(topic, records, options) {
    return (await this.control("expect", { topic, records, ...optionsOf(options) })).map((record) => toRecord(record, "json"));
  }

  async allow(...kinds) {
    await this.control("allow_in_scope", { allow: kinds.flat() });
  }

  async wait(condition) {
    return this.control("wait", { ...optionsOf(condition), fault: this.#idOf(condition?.fault) });
  }

  async recheck(topic, options) {
    return this.control("recheck", { topic, ...optionsOf(options) });
  }

  async records(topic, options) {
    const converted = (records) => records.map((record) => toRecord(record, options?.decode));
    if (typeof options?.where !== "function") return converted(await this.control("records", { topic, ...optionsOf(options) }));
    const { where, count, ...reading } = options;
    const wait = (signal, timeout = options.timeout) => {
      const read = async (position) => {
        signal.throwIfAborted();
        const page = await this.#control("records", { topic, ...reading, timeout, ...position }, signal);
        return { ...page, records: converted(page.records) };
      };
      return matchingRecords(read, where, count ?? 1);
    };
    return this.#supervisor.guard(wait).catch(this.#rethrow);
  }

  async events(group, options) {
    return this.control("events", { group, ...optionsOf(options) });
  }

  report(options) {
    return this.control("report", options);
  }

  async note(text, options) {
    return this.control("note", { text, ...optionsOf(options) });
  }

  async fault(action, keys) {
    const { id } = await this.control("fault", { do: action, ...optionsOf(keys), hasHandle: true });
    const clear = async () => (await this.clear(id)).hits;
    const handle = { id, clear, hits: async () => (await this.wait({ fault: id, hits: 0 })).hits, [DISPOSE]: clear };
    OWNERS.set(handle, this.clusterId);
    return handle;
  }

  async clear(fault, options) {
    return this.control("clear", { id: this.#idOf(fault), ...optionsOf(options) });
  }

  async expel(group, options) {
    return this.control("expel", { group, ...optionsOf(options) });
  }

  async rebalance(group, options) {
    return this.control("rebalance", { group, ...optionsOf(options) });
  }

  async compact(topic, options) {
    return this.control("compact", { topic, ...optionsOf(options) });
  }

  move(what) {
    return this.control("move", what);
  }

  async node(id, action, options) {
    return this.control("node", { id, do: action, ...optionsOf(options) });
  }

  recover(options) {
    return this.control("recover", options);
  }

  rotateCertificates(options) {
    return this.control("rotate_certificates", options);
  }

  outage(options) {
    return this.control("outage", options);
  }

  endOutage(options) {
    return this.control("end_outage", options);
  }

  async expireSessions(user, options) {
    return this.control("expire_sessions", { user, ...optionsOf(options) });
  }

  async expireTokens(user, options) {
    return this.control("expire_tokens", { user, ...optionsOf(options) });
  }

  async advance(by, options) {
    return this.control("advance", { by, ...optionsOf(options) });
  }

  snapshot(options) {
    return this.control("snapshot", options);
  }

  async restore(snapshot, options) {
    return this.control("restore", { id: this.#idOf(snapshot), ...optionsOf(options) });
  }

  stop() {
    if (this.#stopping) return this.#stopping.catch(() => {}); // the first call has reported it
    return (this.#stopping = this.#stop());
  }

  [DISPOSE]() {
    return this.stop().catch(warnAndThrow);
  }

  async #stop() {
    const failures = await watcherOf().stopping(this, this.#isAttached);
    this.#isStopped = true;
    await this.#end();
    if (failures.length > 0) throw new Error(failures.join("\n"));
  }
}

/**
 * Spreading a function or a number gives no fields, so the control would ignore it. A number only gets a warning,
 * because a correct test can pass one: `names.map(createTopic)` passes each name's index.
 */
function optionsOf(given) {
  if (!given || (typeof given === "object" && !Array.isArray(given))) return given;
  throw new TypeError(`the options must be an object such as { count, where } or { timeout }, not ${inspect(given)}`);
}

/** JSON omits a field that is undefined, for example after a typo, so that the filter no longer checks it. */
function warnOfUndefined(filter, path) {
  for (const [name, value] of isObject(filter) ? Object.entries(filter) : []) {
    if (value === undefined) warn(`klamm: ${path}.${name} is undefined, so it matches every record`);
    warnOfUndefined(value, `${path}.${name}`);
  }
}

/** Returns whether a control waits for the application. With 0 hits, `wait` only reads the state of a rule. */
function isWait(name, { count, where, hits }) {
  return name === "records" ? Boolean(count || where) : name === "expect" || (name === "wait" && hits !== 0);
}

/** Test runners show an unexpected record, a finding that stops, and a timeout of `expect` as a failed assertion. */
function asAssertion(name, error) {
  const hasFailed = error instanceof ControlError && (error.status === 417 || (name === "expect" && error.status === 408));
  return hasFailed ? Object.assign(new AssertionError({ message: error.message }), { status: error.status }) : error;
}

module.exports = { attach, start, ApplicationError, ControlError };
