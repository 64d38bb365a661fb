// `cluster.run`: runs the application under test, and turns its crash into the error of the test's current wait.
// @ts-nocheck: this file is older than the type check.
"use strict";

const path = require("node:path");
const { ControlError, describe } = require("./control-port.js");
const { ApplicationError, CommandLaunch, FunctionLaunch } = require("./launches.js");
const { now, resolvesWithin, timeoutMs } = require("./time.js");
const { warn, warnAndThrow } = require("./warnings.js");
const { wellFormed } = require("./wire.js");

const DISPOSE = Symbol.asyncDispose ?? Symbol.for("nodejs.asyncDispose");
const ADDRESS_VARIABLES = ["KAFKA_BOOTSTRAP_SERVERS", "SPRING_KAFKA_BOOTSTRAP_SERVERS", "KLAMM_BOOTSTRAP_SERVER"];
const REGISTRY_VARIABLES = ["SCHEMA_REGISTRY_URL", "SPRING_KAFKA_PROPERTIES_SCHEMA_REGISTRY_URL"];
const NAME_MAX = 100;
/** How many characters of a command's output before and after the stop the cluster gets. */
const JUDGED_MAX = 1 << 20;
/** How long an application that may be crashing gets to end by itself, so that its own error fails the test. */
const CLEANUP_MS = 2000;
/** How long a consumer gets from its last commit to its departure. A command gets more, because SIGTERM can erase its error. */
const COMMAND_CLOSING_MS = 250;
const FUNCTION_CLOSING_MS = 30;
const LAST_TRY_MS = 100;
const LAST_TRY_LIMIT_MS = 5000; // the test's own predicate can be what is stuck
/** Matches the names of options and settings whose values are secrets. */
const SECRET_NAME = new RegExp(
  "passw(?:or)?d|passphrase|secret|jaas(?:[._-]?config)?|credentials?|token|authorization|cookie|user[._-]?info|" +
    "(?:api|access|private|secret|signing|encryption|account|license|keystore|ssl)[._-]?key(?:[._-]?pem)?|" +
    "(?<![a-z])(?:pass|pwd|auth)(?![a-z]|[._-][a-z])|private",
  "i",
);
const URL_PASSWORD = /(:\/\/[^\s:/@]*:)[^\s/]+@/g;
const SECRET_ASSIGNMENT = new RegExp(`((?:${SECRET_NAME.source})[^=]*=).*`, "is");

/** The applications of one cluster. */
class Supervisor {
  #cluster;
  #applications = new Set();
  /** The errors that nothing has reported yet, by application. */
  #crashes = new Map();
  /** For each running wait: the function that ends it with an error, and the function that runs it. */
  #waits = new Map();
  /** The waits that an earlier test has left running. Nothing may be listening to them. */
  #abandoned = new WeakSet();
  #isClosed = false;
  #lastStopMs = 0;

  constructor(cluster) {
    this.#cluster = cluster;
  }

  /** `owner` is the test, or true if it may be any of the running tests, or false outside tests. */
  async run(what, options, owner) {
    const { name, launch } = typeof what === "function" ? ofFunction(what, options) : ofCommand(what, options, this.#cluster, this);
    const application = new Application(this, `the application${name && ` ${name}`}`, launch, owner);
    await application.restart();
    return application;
  }

  starting(application) {
    if (this.#isClosed) throw new ApplicationError(`cannot start ${application.name}: the cluster has been stopped`);
    this.#applications.add(application);
  }

  /** Adds a line to the timeline, unless the cluster has stopped. The options are those of the `note` control. */
  async note(text, { output, ...options } = {}) {
    await this.#cluster.note(wellFormed(text), { ...options, output: output ? wellFormed(output) : undefined }).catch(() => {});
  }

  /** Has the cluster hide the secrets in a command's name or output. If that fails, returns `fallback`. */
  async redact(text, fallback = "(omitted: the cluster could not hide its secrets)") {
    if (!text) return "";
    try {
      return (await this.#cluster.note(wellFormed(text), { isRecorded: false })).text;
    } catch {
      return fallback;
    }
  }

  /** Asks the cluster whether a command has failed. The options are those of the `judge_shutdown` control. */
  async judgeShutdown({ before, after, ...options }) {
    const last = (text) => wellFormed(text.slice(-JUDGED_MAX)) || undefined;
    const args = { ...options, before: last(before), after: last(after), option: "stopStatus" };
    const unknown = { reason: options.status === undefined ? "" : "the cluster could not judge its shutdown" };
    return this.#cluster.control("judge_shutdown", args).catch(() => unknown);
  }

  /** Notes that the test has stopped an application, which explains the departures of consumers until now. */
  stopped() {
    this.#lastStopMs = now();
  }

  /** Resolves to a group that a consumer has left unasked since then, if any. Apache Kafka and a cluster that is down cannot tell. */
  async groupLeftUnasked(sinceMs, timeout) {
    const unaskedSince = Math.max(sinceMs, this.#lastStopMs);
    const events = await this.#cluster.events(undefined, { unaskedSince, timeout }).catch(() => []);
    return events[0]?.group;
  }

  /** Gives a crash to the running waits. It is kept if there are none, or if `stop` is about to throw it. */
  crashed(application, error, isStopping) {
    const waits = isStopping ? [] : [...this.#waits.keys()].filter((fail) => !this.#abandoned.has(fail));
    if (waits.length === 0) this.#crashes.set(application, error);
    for (const fail of waits) fail(error);
  }

  /** Returns the texts of the crashes that nothing has reported, including those that are just being recorded. */
  async takeCrashes() {
    for (const application of [...this.#applications]) await application.untilRecorded();
    const crashes = [...this.#crashes];
    this.#crashes.clear();
    return crashes.map(([application, error]) => failureText(application, error));
  }

  /** Keeps the running waits from taking the crashes of later tests. Returns whether there are new ones. */
  abandonWaits() {
    const waits = [...this.#waits.keys()].filter((fail) => !this.#abandoned.has(fail));
    for (const fail of waits) this.#abandoned.add(fail);
    return waits.length > 0;
  }

  throwCrash(application) {
    const error = this.#crashes.get(application);
    if (this.#crashes.delete(application)) throw error;
  }

  /**
   * Calls `wait` with an AbortSignal. If an application has crashed, or crashes meanwhile, rejects with its error.
   * `wait` must accept a timeout in milliseconds as its second argument.
   */
  guard(wait) {
    return new Promise((resolve, reject) => {
      for (const application of this.#crashes.keys()) this.throwCrash(application);
      const controller = new AbortController();
      const settled = (settle) => (outcome) => {
        this.#waits.delete(fail);
        controller.abort();
        settle(outcome);
      };
      const fail = settled(reject);
      this.#waits.set(fail, wait);
      wait(controller.signal).then(settled(resolve), (error) => this.#explained(error).then(fail));
    });
  }

  /**
   * Repeats each running wait on that cluster with a short timeout, so that the report lists it and looks for its
   * causes. Jest and Vitest give up on a test before a wait's default timeout has passed.
   */
  async reportWaits(controlUrl) {
    if (this.#cluster.controlUrl !== controlUrl) return;
    const controller = new AbortController();
    const tries = [...this.#waits.values()].map((wait) => wait(controller.signal, LAST_TRY_MS));
    await resolvesWithin(Promise.allSettled(tries), LAST_TRY_LIMIT_MS);
    controller.abort();
  }

  /** Adds the last output of the running commands to a timeout, because they may have logged the reason. */
  async #explained(error) {
    if (!(error instanceof ControlError) || error.status !== 408) return error;
    const outputs = (await Promise.all([...this.#applications].map((application) => application.lastOutput()))).filter(Boolean);
    return outputs.length === 0 ? error : new ControlError([error.message, ...outputs].join("\n"), 408, error.saw);
  }

  /** Stops the applications of a test. Returns the texts of their failures that nothing has reported. */
  endTest(isOwn) {
    return this.#stop(isOwn);
  }

  /** Ends the running waits, because those on an attached cluster would keep the process alive. */
  endWaits() {
    for (const fail of [...this.#waits.keys()]) fail(new Error("the wait has failed: the cluster has been stopped"));
  }

  /** Stops all applications, and returns their failures like `endTest`. */
  close() {
    this.#isClosed = true;
    return this.#stop(() => true);
  }

  async #stop(isDue) {
    const failures = [];
    for (const application of [...this.#applications].reverse()) {
      try {
        if (isDue(application) && this.#applications.delete(application)) await application.stop();
      } catch (error) {
        failures.push(failureText(application, error));
      }
    }
    return failures;
  }
}

class Application {
  #supervisor;
  #newLaunch;
  #launch;
  #startedMs = 0;
  /** Resolves to the launch's result, once the timeline and the waits know how it has ended. */
  #ended = Promise.resolve();
  #isRunning = false;
  #restarting = Promise.resolve();

  constructor(supervisor, name, newLaunch, owner) {
    Object.assign(this, { name, owner });
    this.#supervisor = supervisor;
    this.#newLaunch = newLaunch;
  }

  get isRunning() {
    return this.#isRunning;
  }

  get output() {
    const launch = this.#launch;
    const output = launch.output ?? "";
    if (launch.printed > output.length && !launch.hasWarnedOfCut) {
      launch.hasWarnedOfCut = true;
      warn(`klamm: the output of ${this.name} lacks its beginning, because klamm keeps only the last 4 MB: to search all of it, let the command write to a file`);
    }
    return output;
  }

  get pid() {
    return this.#launch.pid;
  }

  async lastOutput() {
    const lines = this.#isRunning && (await this.#launch.lastLines?.());
    return lines ? `The last output of ${this.name}:\n${lines}` : "";
  }

  /** If the application has ended by itself, resolves when the supervisor knows how. */
  async untilRecorded() {
    if (this.#launch?.isEnding && !this.#launch.isStopping) await resolvesWithin(this.#ended, Infinity);
  }

  async stop(options) {
    const limitMs = timeoutMs(options?.timeout);
    await this.#restarting;
    await this.#stop(limitMs);
  }

  async kill() {
    if (!this.#launch.kill) throw new TypeError(`kill needs a command, but ${this.name} is a function in the test's process`);
    await this.#restarting;
    await this.#kill();
  }

  async restart(options) {
    const limitMs = timeoutMs(options?.timeout);
    const restarted = this.#restarting.then(() => this.#stop(limitMs)).then(() => this.#start());
    this.#restarting = restarted.catch(() => {});
    await restarted;
  }

  async wait(options) {
    const limitMs = timeoutMs(options?.timeout);
    await this.#restarting;
    const ended = this.#ended;
    if (!(await resolvesWithin(ended, limitMs))) throw new ApplicationError(`${this.name} is still running after ${limitMs / 1000} s`);
    this.#supervisor.throwCrash(this);
    return ended;
  }

  [DISPOSE]() {
    return this.stop().catch(warnAndThrow);
  }

  async #start() {
    this.#supervisor.starting(this);
    this.name = await this.#supervisor.redact(this.name, this.name); // the cluster recognizes more secrets than `withoutSecrets`
    await this.#supervisor.note(`${this.name} starts`);
    this.#startedMs = now();
    this.#launch = await this.#newLaunch();
    this.#isRunning = true;
    this.#ended = this.#follow(this.#launch);
  }

  async #follow(launch) {
    const { result, error, doubt } = await launch.outcome;
    if (doubt) warn(`klamm: ${this.name} may have failed: ${doubt}`);
    if (error) {
      const [first] = String(error.message).split("\n");
      const summary = launch.exitSummary ?? (error instanceof ApplicationError ? first : `${error.name}: ${first}`);
      await this.#supervisor.note(`T${this.name.slice(1)} has crashed: ${summary}`, { isCause: true, output: launch.outputEnd });
      this.#supervisor.crashed(this, error, launch.isStopping);
    } else if (!launch.isStopping) {
      await this.#supervisor.note(`${this.name} has ended without an error`, { hasEnded: true });
    }
    this.#isRunning = false;
    return result;
  }

  /** Lets a crash that is under way finish, because the request to stop could erase its error. */
  async #lookForCrash(limitMs) {
    if (!this.#isRunning) return;
    const launch = this.#launch;
    const closingMs = launch instanceof CommandLaunch ? COMMAND_CLOSING_MS : FUNCTION_CLOSING_MS;
    launch.leftGroup = await this.#supervisor.groupLeftUnasked(this.#startedMs, closingMs);
    if (launch.leftGroup) await resolvesWithin(this.#ended, limitMs);
  }

  async #stop(limitMs) {
    const launch = this.#launch;
    if (launch && !launch.isStopping) await this.#lookForCrash(Math.min(CLEANUP_MS, limitMs));
    const wasRunning = this.#isRunning;
    if (launch && !launch.isStopping) {
      launch.isStopping = true;
      // If it has ended by itself, the timeline needs no line, but later timeouts must not name it.
      await this.#supervisor.note(`the test stops ${this.name}`, this.#isRunning ? {} : { isRecorded: false });
      launch.interrupt(); // even a function that has returned may have left a listener on its signal
    }
    if (this.#isRunning && !(await resolvesWithin(this.#ended, limitMs))) {
      if (launch.kill) await this.#kill();
      throw new ApplicationError(`${this.name} did not stop within ${limitMs / 1000} s: ${launch.hint}`);
    }
    if (wasRunning) this.#supervisor.stopped();
    this.#supervisor.throwCrash(this);
  }

  async #kill() {
    if (!this.#isRunning) return;
    this.#launch.isStopping = true;
    this.#launch.kill();
    await resolvesWithin(this.#ended, Infinity);
    await this.#supervisor.note(`the test has killed ${this.name}`);
  }
}

function failureText(application, error) {
  return `${application.name} has failed: ${error instanceof ApplicationError ? error.message : error.stack}`;
}

function ofFunction(main, options) {
  if (options?.stopStatus !== undefined) throw new TypeError("stopStatus needs a command: a function has no exit status");
  if (Object.keys(options ?? {}).length > 0) {
    throw new TypeError("the options env and cwd need a command: a function shares them with the test");
  }
  return { name: main.name, launch: () => new FunctionLaunch(main) };
}

function ofCommand(command, options, cluster, supervisor) {
  if (!Array.isArray(command) || command.length === 0) {
    throw new TypeError('run needs a function that it can call, or a command as an array such as ["node", "billing.js"]');
  }
  const { env: own = {}, cwd, stopStatus, ...others } = options ?? {};
  for (const key of Object.keys(others)) throw new TypeError(`run has no option ${key}; it takes env, cwd and stopStatus`);
  if (stopStatus !== undefined && !Number.isInteger(stopStatus)) throw new TypeError(`stopStatus must be a whole number, not ${stopStatus}`);
  const [texts, variables, inherited] = [command.map(String), Object.entries(own), { PYTHONUNBUFFERED: "1", ...process.env }];
  const filled = (word, servers) => String(word).replaceAll("{bootstrap_servers}", servers);
  const launch = async () => {
    const current = await describe(cluster.controlUrl).catch(() => ({})); // a failure can change the addresses
    const servers = current.bootstrap_servers ?? cluster.bootstrapServers;
    const registry = current.available_registry ?? current.registry ?? cluster.registry;
    const env = { ...inherited };
    for (const name of ADDRESS_VARIABLES) env[name] = servers;
    for (const name of registry ? REGISTRY_VARIABLES : []) env[name] = registry.split(",")[0];
    for (const [name, value] of variables) env[name] = value === undefined ? value : filled(value, servers);
    return CommandLaunch.start(texts.map((text) => filled(text, servers)), { env, cwd, stopStatus }, supervisor);
  };
  const words = texts.map((text) => filled(text, cluster.bootstrapServers));
  const whole = [path.basename(words[0]), ...withoutSecrets(words.slice(1))].join(" ");
  const start = whole.split("\n")[0].slice(0, NAME_MAX);
  const shown = start === whole ? whole : `${start}...`;
  return { name: `\`${shown}\``, launch };
}

/** Hides the values in arguments such as `--password x` and `-Dsasl.password=x`. */
function withoutSecrets(words) {
  return words.map((word, index) => {
    const before = words[index - 1] ?? "";
    if (/^-[^=]*$/.test(before) && SECRET_NAME.test(before)) return "<hidden>";
    return word.replace(SECRET_ASSIGNMENT, "$1<hidden>").replace(URL_PASSWORD, "$1<hidden>@");
  });
}

module.exports = { DISPOSE, Supervisor };
