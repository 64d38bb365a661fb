/// <reference types="node" />

/** Starts a cluster, which ends with `stop()` or with this process. One child process serves all clusters. */
export function start(options?: StartOptions): Promise<Cluster>;

/**
 * Attaches to a cluster that something else has started, such as a `globalSetup`. `stop()` then only detaches.
 * `controlUrl` comes from `Cluster.controlUrl` or `klamm start --control`, and defaults to the variable KLAMM_CONTROL.
 * Rejects if no control port responds there, or if the port needs TLS or a login.
 */
export function attach(controlUrl?: string | URL): Promise<Cluster>;

/** The options of `klamm start`. By default there is one broker, in memory and on free ports. */
export interface Options {
  brokers?: number;
  /** Separate controllers. Without them, the brokers are the controllers. */
  controllers?: number;
  /** Topics to create at startup, such as "orders:6". */
  topics?: readonly string[];
  /** Groups to create at startup, such as "billing" or "workers:share". */
  groups?: readonly (string | DeclaredGroup)[];
  /** A file with topics, schemas and records for the start. */
  seed?: string;
  /** Kafka's settings of a broker, such as `{ "num.partitions": 3 }`. */
  settings?: Settings;
  configFile?: string;
  profile?: string;
  dataDir?: string;
  memory?: boolean;
  host?: string;
  /** The port of the first broker. */
  port?: number;
  /** Such as "tls,scram,acl". `clientConfig` has what a client needs then. */
  secure?: string;
  secureDir?: string;
  /** For each service: true for a free port, or a port. */
  registry?: boolean | number;
  rest?: boolean | number;
  metrics?: boolean | number;
  console?: boolean | number;
  http?: boolean | number;
  consoleRemote?: boolean;
  httpOrigins?: readonly string[];
  httpHosts?: readonly string[];
  /** The kinds of findings that do not stop the startup, such as "public-passwords". */
  allow?: readonly string[];
  releaseVersion?: string;
  features?: Readonly<Record<string, number>>;
  /** A release of Kafka, or limits such as "Fetch=11". */
  apiVersions?: string;
  /** Fault rules, such as "api=Produce,nth=2,do=lose_response". */
  faults?: readonly string[];
  /** A port for the controls of other programs, or "host:port". The methods of `Cluster` do not need it. */
  control?: boolean | number | string;
  /** In milliseconds; two minutes by default. If you set it, a clean stop may take as long, instead of 30 s. */
  startTimeout?: number;
}

/** `Options` in which topics, the seed and fault rules can also be plain data. */
export interface StartOptions extends Omit<Options, "topics" | "seed" | "faults"> {
  topics?: readonly (string | DeclaredTopic)[];
  /** The path of a seed file, or its content. */
  seed?: string | Seed;
  /** Rules such as `{ do: "delay", api: "Fetch", ms: 200 }`. By default, their hits have no limit. */
  faults?: readonly (string | ({ do: Action } & RuleKeys))[];
  /** Gives the cluster a new process, for a test that needs another core or measures the process. */
  ownProcess?: boolean;
}

/** A topic that exists from the start, and again after each reset. */
export interface DeclaredTopic {
  name: string;
  partitions?: number;
  replicationFactor?: number;
  config?: Settings;
  records?: readonly NewRecord[];
  /** The defaults for the records. */
  keySchema?: Exclude<SchemaChoice, number>;
  valueSchema?: Exclude<SchemaChoice, number>;
}

/** A group that exists from the start, and again after each reset. */
export interface DeclaredGroup {
  name: string;
  type?: GroupType;
  /** The group's settings, such as `{ "share.auto.offset.reset": "earliest" }`. */
  config?: Settings;
}

export type GroupType = "classic" | "consumer" | "share" | "streams";

export interface Seed {
  topics?: readonly DeclaredTopic[];
  schemas?: readonly (({ schema: string | object } | { file: string }) & {
    subject: string;
    /** The default follows the extension of `file`, and is otherwise "AVRO". */
    type?: "AVRO" | "PROTOBUF" | "JSON";
    references?: readonly { name: string; subject: string; version: number }[];
  })[];
}

export type Settings = Readonly<Record<string, string | number | boolean>>;
/** Milliseconds, or a text such as "90s" or "8d". */
export type Duration = number | string;
export interface Timeout {
  /** 10 s by default, but 30 s for `reset` and `createTopic`, and 2 minutes for `endOutage` and `restore`. */
  timeout?: Duration;
  /** The kinds of findings that do not fail this call, such as "unread-input". */
  allow?: readonly string[];
}

/** Each control resolves when its effect holds on all running nodes, or rejects with a `ControlError`. */
export interface Cluster extends AsyncDisposable {
  /** The addresses of the brokers, separated by commas. Like the other addresses, they follow a relocation. */
  readonly bootstrapServers: string;
  /** The same as a list, as kafkajs takes it. */
  readonly brokers: string[];
  readonly clusterId: string;
  /** The URL with which another process can `attach`. It contains a secret. */
  readonly controlUrl: string;
  /** A signal to `pid` hits only this cluster. Unless `ownProcess` is set, that process is an idle stand-in. */
  readonly nodes: { id: number; pid: number; address: string; roles: string[] }[];
  /** The settings for librdkafka, with those of `secure`. */
  readonly clientConfig: Record<string, string>;
  /** The same for Java clients. */
  readonly clientProperties: Record<string, string>;
  /** The URLs of the services that are switched on, one for each broker, separated by commas. */
  readonly registry?: string;
  readonly rest?: string;
  readonly metrics?: string;
  readonly console?: string;
  readonly http?: string;

  /**
   * Runs the application under test as a function, and aborts its signal to stop it. If it throws, the current or next
   * wait rejects with its error. For example: `await cluster.run((signal) => serve(cluster.brokers, signal))`.
   */
  run<Result>(application: (signal: AbortSignal) => Result): Promise<Application<Awaited<Result> | undefined>>;
  /**
   * Runs a command without a shell, such as `["node", "billing.js"]`. An exit status other than 0 is a crash.
   * It gets the brokers in KAFKA_BOOTSTRAP_SERVERS, and in place of `{bootstrap_servers}` in its words and in `env`.
   */
  run(command: readonly string[], options?: CommandOptions): Promise<Application<number | null>>;

  /**
   * Returns to the state after the start. Clients can stay connected. `keep` lists what stays as it is now.
   * `keepTopics` only empties the topics that are not declared, so that they keep their partitions and settings.
   */
  reset(options?: { keep?: ("users" | "acls" | "quotas" | "settings")[]; keepTopics?: boolean } & Timeout): Promise<void>;
  createTopic(
    topic: string,
    options?: { partitions?: number; replicationFactor?: number; config?: Settings } & Timeout,
  ): Promise<void>;
  /** Adds partitions until the topic has `total`. */
  addPartitions(topic: string, total: number, options?: Timeout): Promise<{ topic: string; partitions: number }>;
  deleteTopic(topic: string, options?: Timeout): Promise<void>;
  /** Deletes the records before an offset, by default all. Resolves to where the partitions begin now. */
  deleteRecords(
    topic: string,
    options?: { partition?: number; before?: number } & Timeout,
  ): Promise<{ topic: string; partitions: { partition: number; offset: number }[] }>;
  /** Writes records, as in `produce("orders", { key: "alice", value: { cups: 2 } })`. Fault rules do not apply. */
  produce(topic: string, what: string | Uint8Array | (NewRecord & ProduceOptions & Timeout)): Promise<Produced>;
  /** Ends an open transaction of `produce` or of a killed application. It is committed unless `commit` is false. */
  endTransaction(
    transactionalId: string,
    options?: { commit?: boolean } & Timeout,
  ): Promise<{ transactionalId: string; state: "committed" | "aborted" }>;
  /** Sets the committed offsets of a group that has no members, by default in all of its topics. A missing group gets `type`. */
  seek(
    group: string,
    position: { to: number | "earliest" | "latest" | Date; topic?: string; partition?: number; type?: GroupType } & Timeout,
  ): Promise<GroupOffsets>;
  /** Shows a group's committed offset and lag in each partition. */
  offsets(group: string, options?: { topic?: string } & Timeout): Promise<GroupOffsets>;
  /** Shows which records a share group has accepted, rejected or dropped since the last reset. */
  settlements(group: string, options?: { topic?: string } & Timeout): Promise<Settlements>;
  /**
   * Lists what clients have sent since the last reset, and what they got back, oldest first. Names can be patterns.
   * `dropped` counts older requests that may have matched, but are no longer kept. This rejects if they may be
   * from the current test. With `complete: true` it rejects if there are any, and with `complete: false` it never does.
   */
  requests(
    api?: string | readonly string[],
    options?: { topic?: string; group?: string; clientId?: string; node?: number; since?: number; complete?: boolean } & Timeout,
  ): Promise<{ dropped: number; requests: LoggedRequest[] }>;
  /** Waits until at most `lag` committed records follow the group's offsets. */
  wait(condition: { group: string; lag: number; topic?: string; partition?: number } & Timeout): Promise<{ group: string; lag: number }>;
  /** Waits until the group is stable, and reads all its partitions, or those of `topic`. */
  wait(condition: { group: string; members?: number; topic?: string; disconnectedOk?: boolean; missingOk?: boolean } & Timeout): Promise<Group>;
  /** Waits until all replicas of all partitions are in sync, or those of `topic`. */
  wait(condition: { inSync: true; topic?: string } & Timeout): Promise<{ partitions: number }>;
  /**
   * Waits for at least so many committed records; one by default. `maxRecords: 0` instead asserts that there is none.
   * `during` keeps checking that for a time, which is added to the timeout.
   */
  wait(condition: { topic: string; partition?: number; records?: number; maxRecords?: number; during?: Duration } & Timeout): Promise<{ topic: string; records: number }>;
  /** Waits until a rule has applied at least so often; once by default. */
  wait(condition: { fault: Fault | number; hits?: number } & Timeout): Promise<RuleState>;
  /**
   * Asserts that a topic has got exactly these records since the test began, and resolves to them in this order.
   * An empty list waits until the groups have committed the test's input, or with `during` for that long. The topic is
   * checked once more at the test's end, or before its next `produce` or `reset`. A failure is an `AssertionError`.
   */
  expect<Value = unknown>(topic: string, records: readonly RecordFilter[], options?: { during?: Duration } & Timeout): Promise<DecodedRecord<Value>[]>;
  /** Keeps findings of these kinds, such as "unread-input", from failing the rest of the current test. */
  allow(...kinds: string[]): Promise<void>;
  /** Checks again that no record has come after `expect` or `maxRecords`. The end of a test does this too. */
  recheck(topic?: string, options?: Timeout): Promise<{ checks: number; tooEarly: number }>;
  /** The committed records, by partition and offset. */
  records(topic: string, options?: { decode?: false } & RecordQuery<KafkaRecord> & Timeout): Promise<KafkaRecord[]>;
  /** A key or value that names a schema is its content. With "json", plain JSON is decoded too. */
  records<Value = unknown>(
    topic: string,
    options: { decode: true | "json" } & RecordQuery<DecodedRecord<Value>> & Timeout,
  ): Promise<DecodedRecord<Value>[]>;
  /** What has happened in a group, or in all, oldest first. */
  events(group?: string, options?: { unaskedSince?: number } & Timeout): Promise<GroupEvent[]>;
  /**
   * Explains a failed test, optionally since a time in ms since 1970.
   * A timeout of 0 omits the causes, observations, topics and groups.
   */
  report(options?: { since?: number } & Timeout): Promise<Report>;
  /** Adds a line to the report's timeline. `topic` names a topic whose records the test has waited for in vain. */
  note(text: string, options?: { isCause?: boolean; topic?: string; isRecorded?: boolean; output?: string; hasEnded?: boolean } & Timeout): Promise<TimelineEntry>;
  /** Adds a fault rule. The test or `stop()` fails if it never applies and is not optional, or if its control fails. */
  fault(action: Action, keys?: RuleKeys & Timeout): Promise<Fault>;
  /** Removes a rule, or all, and releases what they hold. */
  clear(fault?: Fault | number, options?: Timeout): Promise<{ hits: number; rules: RuleState[] }>;
  /** Ends the sessions of the members whose client id matches a pattern, by default of all. */
  expel(group: string, options?: { clientId?: string } & Timeout): Promise<{ members: { memberId: string; clientId: string }[] }>;
  rebalance(group: string, options?: Timeout): Promise<{ epoch: number }>;
  compact(topic: string, options?: Timeout): Promise<{ removedRecords: number }>;
  /** Makes the broker `to`, or any other, the leader or coordinator. */
  move(
    what: ({ topic: string; partition?: number } | { group: string } | { transactionalId: string }) & {
      to?: number;
    } & Timeout,
  ): Promise<{ leader: number }>;
  /** "pause" and "isolate" resolve when the other nodes have taken over, or with `failover: false` at once. */
  node(id: number, action: NodeAction, options?: { failover?: boolean } & Timeout): Promise<NodeState>;
  /** Ends all pauses and isolations, and replaces an expired certificate. */
  recover(options?: Timeout): Promise<{ nodes: number[]; hasReplacedCertificate: boolean }>;
  /** Makes the brokers present a new certificate, or an expired one, to new connections. `secure` must have "tls" or "mtls". */
  rotateCertificates(options?: { expired?: boolean } & Timeout): Promise<{ serialNumber: string; notAfter: string }>;
  /** Kills all nodes at once. They keep their data and ports. */
  outage(options?: Timeout): Promise<{ nodes: number[] }>;
  /** Starts all nodes that are not running, and waits until every partition has a leader again. */
  endOutage(options?: Timeout): Promise<{ nodes: number[] }>;
  /** Expires the SASL sessions whose user and client id match these patterns, by default all. */
  expireSessions(user?: string, options?: { clientId?: string } & Timeout): Promise<{ sessions: number }>;
  /** Expires the OAuth and delegation tokens of the matching users, together with their sessions. */
  expireTokens(user?: string, options?: Timeout): Promise<{ sessions: number; delegationTokens: number }>;
  /** Makes all that exists now older. */
  advance(by: Duration, options?: Timeout): Promise<Advanced>;
  snapshot(options?: Timeout): Promise<{ id: number }>;
  restore(
    snapshot: { id: number } | number,
    options?: Timeout,
  ): Promise<{ rejoinedMembers: number; clusterId: string; deleted: { topics: string[] }; text: string }>;
  /** Runs a control by its name. */
  control(name: string, args?: Record<string, unknown>): Promise<unknown>;
  /** Stops the applications, and resolves when the cluster has stopped, or is detached. It can be called again. */
  stop(): Promise<void>;
}

/**
 * "pause" freezes a node as SIGSTOP does, until "resume". "isolate" cuts it off from the other nodes but not from clients,
 * until "rejoin". "relocate" restarts it with other ports for clients.
 */
export type NodeAction = "kill" | "stop" | "start" | "restart" | "pause" | "resume" | "isolate" | "rejoin" | "relocate";

export interface NodeState {
  id: number;
  isRunning: boolean;
  /** After "pause", "resume", "isolate" and "rejoin". A "returning" node cannot catch up yet. */
  state?: "paused" | "isolated" | "running" | "returning";
  /** Whether the other nodes have replaced a paused or isolated node. */
  hasFailedOver?: boolean;
  /** The new addresses after "relocate". */
  address?: string;
  bootstrapServers?: string;
}

export interface CommandOptions {
  /** Variables in addition to those of the test's process. */
  env?: Readonly<Record<string, string | undefined>>;
  cwd?: string;
  /** The status with which the command exits when it is stopped. Any other is then a crash. A signal is 128 plus its number. */
  stopStatus?: number;
}

/**
 * The application under test. It is stopped when it is disposed of, or with its test or cluster.
 * Its crash is reported once: by the current or next wait, by `stop` or `wait`, or else as the failure of the test.
 */
export interface Application<Result = unknown> extends AsyncDisposable {
  readonly isRunning: boolean;
  /** The last 4 MB that a command has printed since its latest start, on standard output and standard error. It warns if there was more. */
  readonly output: string;
  /** The process id of a command's latest start. */
  readonly pid: number | undefined;
  /**
   * Aborts a function's signal, or sends SIGTERM to a command and its children, and waits until they have ended.
   * A failure during the shutdown is a crash, such as a command's exit status 1.
   */
  stop(options?: Timeout): Promise<void>;
  /** Sends SIGKILL to a command and its children. A function cannot be killed. */
  kill(): Promise<void>;
  /** Stops the application if it is running, and starts it again. */
  restart(options?: Timeout): Promise<void>;
  /** Waits until the application ends by itself. Resolves to a function's result or a command's exit status. */
  wait(options?: Timeout): Promise<Result>;
}

/** "latest", a subject, an id, or a selector such as `{ subject: "shop", version: 2 }`. */
export type SchemaChoice = string | number | Readonly<Record<string, string | number>>;
export type RecordHeaders = Readonly<Record<string, unknown>>;

/** As a key, value or header value, bytes and strings are written as they are, and anything else but null as JSON. */
export interface NewRecord {
  key?: unknown;
  /** A record without a value is a tombstone. */
  value?: unknown;
  /** By name, or as a list if a name is repeated. */
  headers?: RecordHeaders | readonly (readonly [string, unknown] | { name: string; value: unknown })[];
  /** By default, the key selects the partition as in the Java client. */
  partition?: number;
  timestamp?: number | Date | string;
  keySchema?: SchemaChoice;
  valueSchema?: SchemaChoice;
}

export interface ProduceOptions {
  /** Instead of `value`, the values of several records. */
  values?: readonly unknown[];
  /** Instead of `value`, several records. The other options are the defaults for their fields. */
  records?: readonly NewRecord[];
  /** If false, the value is written unchanged after the id of `valueSchema`, so it need not match the schema. */
  serialize?: boolean;
  /** Writes the records in a transaction, and leaves it in this state. */
  transaction?: "committed" | "aborted" | "open";
  /** Skips this many offsets before the first record in each partition, as if compaction had removed records. */
  gap?: number;
}

export interface Produced {
  topic: string;
  records: { partition: number; offset: number; timestamp: number }[];
  /** Empty if there was no transaction. */
  transactionalId: string;
}

export interface RecordQuery<Listed> {
  partition?: number;
  /** Waits for at least this many records. The default is 1 with `where`, and otherwise 0. */
  count?: number;
  /** A predicate, or the fields that a record must have. A JSON object may have further fields. */
  where?: RecordFilter | ((record: Listed) => unknown);
}

export interface RecordFilter {
  key?: unknown;
  value?: unknown;
  headers?: RecordHeaders;
  partition?: number;
  offset?: number;
  timestamp?: number | Date | string;
}

export interface GroupOffsets {
  group: string;
  lag: number;
  /** `offset` is the committed offset, and `end` is the offset that the partition's next record will get. */
  partitions: { topic: string; partition: number; offset: number | null; lag: number; end: number }[];
}

export interface Settlements {
  group: string;
  accepted: number;
  rejected: number;
  /** The records that have run out of delivery attempts. */
  dropped: number;
  records: { topic: string; partition: number; offset: number; outcome: "accepted" | "rejected" | "dropped"; deliveries: number }[];
}

export interface LoggedRequest {
  /** Milliseconds since 1970, with fractions. */
  time: number;
  responseTime: number | null;
  node: number;
  connection: number;
  clientId: string | null;
  api: string;
  version: number;
  topics: string[];
  groups: string[];
  /** The names of the response's error codes. */
  errors: string[];
  /** The fields of Kafka's protocol, in snake case. */
  request: Record<string, any>;
  response: Record<string, any> | null;
}

export interface Advanced {
  expiredMembers: number;
  keptMembers: number;
  abortedTransactions: number;
  deletedRecords: number;
  expiredOffsets: number;
}

export type Action =
  | "error" | "lose_request" | "lose_response" | "delay" | "hold" | "count"
  | "drop" | "close" | "cut" | "garble" | "throttle" | "run" | "corrupt";
/** Such as 2, "2-4", "3+" or [1, 3]. */
export type Numbers = number | string | readonly number[];

/** Names are patterns, such as "billing-*". */
export interface RuleKeys {
  api?: string | readonly string[];
  version?: Numbers;
  clientId?: string;
  topic?: string;
  partition?: Numbers;
  group?: string;
  transactionalId?: string;
  node?: Numbers;
  connection?: Numbers;
  nth?: Numbers;
  /** 1 by default, unless the rule has `nth` or `follower`, or only counts. 0 means no limit. */
  times?: number;
  probability?: number;
  seed?: number;
  side?: "request" | "response";
  error?: string | number;
  forward?: boolean;
  /** The error is for the whole request, not only for the items that match. */
  whole?: boolean;
  ms?: number;
  bytes?: number;
  bytesPerS?: number;
  name?: string;
  optional?: boolean;
  /** Selects the replica fetches of these brokers, or with "*" of all, instead of client requests. */
  follower?: Numbers;
  /** With `api: "SchemaRegistry"`, these two select HTTP requests, and `error` is a status. */
  method?: string;
  path?: string;
  /** For the action "run": a string such as "expel billing", or `{ name: "expel", group: "billing" }`. */
  control?: string | { readonly name: string; readonly [argument: string]: unknown };
}

/** Disposing of it clears it. */
export interface Fault extends AsyncDisposable {
  readonly id: number;
  hits(): Promise<number>;
  /** Removes the rule, releases what it holds, and resolves to its hits. */
  clear(): Promise<number>;
}

export interface RuleState {
  id: number;
  rule: string;
  hits: number;
  hitsBeforeReset: number;
  isOptional: boolean;
  /** The error of the control that the rule has run, or empty. */
  failure: string;
  /** The id of the rule whose control has added this one. */
  addedBy?: number;
  /** Requests that it did not match. */
  saw: string[];
  text: string;
}

export interface KafkaRecord<Content = Buffer | null> {
  topic: string;
  partition: number;
  offset: number;
  timestamp: number;
  key: Content;
  value: Content;
  headers: { name: string; value: Buffer | null }[];
}

export interface DecodedRecord<Value = unknown> extends KafkaRecord<unknown> {
  value: Value;
  keySchema: { id: number; message?: string } | null;
  valueSchema: { id: number; message?: string } | null;
  /** Why a key or value is still a Buffer, although it names a schema or should be JSON. */
  error?: string;
}

export interface Group {
  group: string;
  type: string | null;
  state: string;
  epoch: number;
  members: { memberId: string; clientId: string; partitions: Record<string, number[]> }[];
}

export interface GroupEvent {
  time: number;
  group: string;
  kind: string;
  memberId: string;
  clientId: string;
  epoch: number;
  text: string;
}

export interface TimelineEntry {
  time: number;
  kind: "control" | "fault" | "group" | "note";
  text: string;
  /** The applications that have ended. Only the result of a `note` with `topic` can have it. */
  ended?: string;
}

/** A mistake that the clients' requests show. The text says what has happened, and what usually fixes it. */
export interface Observation {
  kind: "producer-per-message" | "commit-too-low" | "resume-too-high" | "key-in-two-partitions";
  text: string;
}

export interface Report {
  /** The likely causes of a failure. */
  causes: string[];
  observations: Observation[];
  timeline: TimelineEntry[];
  topics: { topic: string; partitions: number; records: number; isAutomatic: boolean }[];
  groups: (GroupOffsets & { state: string; members: number })[];
  /** Failed Kafka requests, failed connections and logins with the `api` "connection", and HTTP errors with "HTTP". */
  errors: { time: number; node: number; api: string; clientId: string | null; text: string; count: number }[];
  events: { time: number; group: string; text: string }[];
  warnings: { time: number; text: string; count: number }[];
  faults: RuleState[];
  /** All of them, for people. */
  text: string;
}

export class ControlError extends Error {
  /** 400 for a wrong argument, 404 for an unknown name, 408 after the timeout, 409 if the cluster cannot do it. */
  readonly status: number;
  /** The state that the control saw last, with the keys of the control port. */
  readonly saw: unknown;
}

/** The application under test could not be started or stopped, or a command has exited with an error. */
export class ApplicationError extends Error {}
