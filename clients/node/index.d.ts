/// <reference types="node" />

/** Starts a cluster in a child process, which ends with `stop()` or with this process. */
export function start(options?: Options): Promise<Cluster>;

/** The options of `klamm start`. By default there is one broker, in memory and on free ports. */
export interface Options {
  brokers?: number;
  /** Separate controllers. Without them, the brokers are the controllers. */
  controllers?: number;
  /** Topics that exist from the start, such as "orders:6". */
  topics?: readonly string[];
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
  releaseVersion?: string;
  features?: Readonly<Record<string, number>>;
  /** A release of Kafka, or limits such as "Fetch=11". */
  apiVersions?: string;
  /** Fault rules, such as "api=Produce,nth=2,do=lose_response". */
  faults?: readonly string[];
  /** A port for the controls of other programs, or "host:port". The methods of `Cluster` do not need it. */
  control?: boolean | number | string;
  /** In milliseconds; two minutes by default. */
  startTimeout?: number;
}

export type Settings = Readonly<Record<string, string | number | boolean>>;
/** Milliseconds, or a text such as "90s" or "8d". */
export type Duration = number | string;
export interface Timeout {
  /** 10 s by default, and 30 s for `reset`. */
  timeout?: Duration;
}

/** Each control resolves when its effect holds on all running nodes, or rejects with a `ControlError`. */
export interface Cluster extends AsyncDisposable {
  /** The addresses of the brokers, separated by commas. */
  readonly bootstrapServers: string;
  /** The same as a list, as kafkajs takes it. */
  readonly brokers: string[];
  readonly clusterId: string;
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

  /** Returns to the state after the start. Clients can stay connected. `keep` lists what stays as it is now. */
  reset(options?: { keep?: ("users" | "acls" | "quotas" | "settings")[] } & Timeout): Promise<void>;
  createTopic(
    topic: string,
    options?: { partitions?: number; replicationFactor?: number; config?: Settings } & Timeout,
  ): Promise<void>;
  /** Waits until at most `lag` committed records follow the group's offsets. */
  wait(condition: { group: string; lag: number; topic?: string } & Timeout): Promise<{ group: string; lag: number }>;
  /** Waits until the group is stable, and reads all its partitions, or those of `topic`. */
  wait(condition: { group: string; members?: number; topic?: string } & Timeout): Promise<Group>;
  /** Waits for at least so many committed records; one by default. */
  wait(condition: { topic: string; records?: number } & Timeout): Promise<{ topic: string; records: number }>;
  /** Waits until a rule has applied at least so often; once by default. */
  wait(condition: { fault: Fault | number; hits?: number } & Timeout): Promise<RuleState>;
  /** The committed records, by partition and offset. */
  records(topic: string, options?: { partition?: number; decode?: false } & Timeout): Promise<KafkaRecord[]>;
  /** A key or value that names a schema is its content. */
  records(topic: string, options: { partition?: number; decode: true } & Timeout): Promise<DecodedRecord[]>;
  /** What has happened in a group, or in all, oldest first. */
  events(group?: string, options?: Timeout): Promise<GroupEvent[]>;
  /** What the brokers have seen since the last reset, or since a time in ms since 1970. */
  report(options?: { since?: number } & Timeout): Promise<Report>;
  /** Adds a fault rule. If it never applies and is not optional, the test or `stop()` fails. */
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
  node(id: number, action: "kill" | "stop" | "start" | "restart", options?: Timeout): Promise<{ id: number; isRunning: boolean }>;
  /** Makes all that exists now older. */
  advance(
    by: Duration,
    options?: Timeout,
  ): Promise<{ expiredMembers: number; keptMembers: number; abortedTransactions: number; deletedRecords: number }>;
  snapshot(options?: Timeout): Promise<{ id: number }>;
  restore(
    snapshot: { id: number } | number,
    options?: { details?: boolean } & Timeout,
  ): Promise<{ rejoinedMembers: number; clusterId?: string; deleted?: { topics: string[] }; text?: string }>;
  /** Runs a control by its name. */
  control(name: string, args?: Record<string, unknown>): Promise<unknown>;
  /** Resolves when the process has ended. It can be called again. */
  stop(): Promise<void>;
}

export type Action =
  | "error" | "lose_request" | "lose_response" | "delay" | "hold" | "count"
  | "drop" | "close" | "cut" | "garble" | "throttle";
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
  /** 1 by default, unless the rule has `nth` or only counts. 0 means no limit. */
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

export interface DecodedRecord extends KafkaRecord<unknown> {
  keySchema: { id: number; message?: string } | null;
  valueSchema: { id: number; message?: string } | null;
  /** Why a key or value that names a schema is not decoded. */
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

export interface Report {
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
  /** The state that a wait saw last, with the keys of the control port. */
  readonly saw: unknown;
}
