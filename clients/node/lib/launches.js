// One run of an application: an async function, or a command with the processes that it starts.
// A launch has `interrupt()`, which asks it to stop, and `outcome`, which resolves to { result, doubt } or { error }.
// Its `isEnding` is true as soon as the function has returned or the command has exited.
// @ts-nocheck: this file is older than the type check.
"use strict";

const { spawn, spawnSync } = require("node:child_process");
const { once } = require("node:events");
const { constants } = require("node:os");
const { inspect, types } = require("node:util");
const { resolvesWithin } = require("./time.js");
const { warn } = require("./warnings.js");

const IS_WINDOWS = process.platform === "win32";
/** How many characters of a command's output are kept. */
const OUTPUT_MAX = 4 << 20;
/** How many characters are copied to the test's output. A command in a failure loop prints without end. */
const COPIED_MAX = 100_000;
const SHOWN_LINES = 20;
const POLL_MS = 10;
/** How long to wait for a command's last output. A process that has left the group may keep the pipe open. */
const OUTPUT_MS = 1000;

class ApplicationError extends Error {
  name = "ApplicationError";
}

class FunctionLaunch {
  hint = "it must return when its signal is aborted";
  isStopping = false;
  isEnding = false;
  #controller = new AbortController();

  constructor(main) {
    this.outcome = this.#run(main);
  }

  interrupt() {
    this.#controller.abort();
  }

  async #run(main) {
    const { signal } = this.#controller;
    try {
      return { result: await main(signal) };
    } catch (error) {
      if (signal.aborted && (error?.name === "AbortError" || error?.cause === signal.reason)) return {};
      const isError = types.isNativeError(error) || typeof error?.stack === "string";
      return { error: isError ? error : new ApplicationError(`the application has thrown ${inspect(error)}`) };
    } finally {
      this.isEnding = true;
    }
  }
}

class CommandLaunch {
  hint = "it has not exited after SIGTERM, and was killed";
  isStopping = false;
  isEnding = false;
  /** How a failed command has exited, without its output. */
  exitSummary;
  /** A group that some consumer had left unasked before the stop. */
  leftGroup;
  /** The number of characters that the command has printed. */
  printed = 0;
  #child;
  #supervisor;
  #stopStatus;
  #output = "";
  /** The number of characters printed since `interrupt`. */
  #sinceStop = 0;
  #isKilled = false;
  #isOver = false;

  static async start([program, ...words], { stopStatus, ...options }, supervisor) {
    if (IS_WINDOWS && stopStatus !== undefined) warn("klamm: stopStatus is not checked on Windows, where stop kills the command");
    // On POSIX, `detached` gives the command its own process group.
    const child = spawn(program, words, { ...options, stdio: ["ignore", "pipe", "pipe"], detached: !IS_WINDOWS, windowsHide: true });
    if (child.pid) return new CommandLaunch(child, supervisor, stopStatus);
    const [error] = await once(child, "error");
    const place = options.cwd === undefined ? "" : ` in ${options.cwd}`;
    throw new ApplicationError(`cannot run ${program}${place}: ${error.message}`);
  }

  constructor(child, supervisor, stopStatus) {
    this.#supervisor = supervisor;
    this.#stopStatus = stopStatus;
    this.#child = child;
    this.pid = child.pid;
    const watchdog = IS_WINDOWS ? undefined : startWatchdog(child.pid);
    let room = COPIED_MAX;
    for (const pipe of [child.stdout, child.stderr]) {
      pipe.unref().setEncoding("utf8").on("data", (text) => {
        this.#output += text;
        this.printed += text.length;
        this.#sinceStop += text.length;
        if (this.#output.length > 2 * OUTPUT_MAX) this.#output = this.output;
        if (room <= 0) return;
        room -= text.length;
        process.stdout.write(room > 0 ? text : `${text}\n[klamm omits the command's further output]\n`);
      });
    }
    child.unref(); // a forgotten application must not keep the test process alive
    this.outcome = this.#watch(watchdog);
  }

  get output() {
    return this.#output.slice(-OUTPUT_MAX);
  }

  async lastLines() {
    const end = this.outputEnd;
    return (end && (await this.#supervisor.redact(end))).split("\n").slice(-SHOWN_LINES).join("\n");
  }

  get outputEnd() {
    return this.output.slice(-COPIED_MAX).trim();
  }

  interrupt() {
    this.#sinceStop = 0;
    this.#signal("SIGTERM");
  }

  kill() {
    this.#isKilled = true;
    this.#signal("SIGKILL");
  }

  async #watch(watchdog) {
    const child = this.#child;
    const closed = new Promise((resolve) => child.on("close", resolve));
    const [status, signal] = await once(child, "exit");
    this.isEnding = true;
    const wasStopping = this.isStopping;
    const wasKilled = this.#isKilled || (wasStopping && IS_WINDOWS);
    this.#isOver = IS_WINDOWS;
    // A wrapper script may exit before the application has shut down. The output ends when both have.
    while (wasStopping && !this.#isKilled && this.#signal(0) && !(await resolvesWithin(closed, POLL_MS)));
    this.#signal("SIGKILL");
    this.#isOver = true; // afterwards, another process may get the id
    watchdog?.kill("SIGKILL");
    await resolvesWithin(closed, OUTPUT_MS);
    const stoppedAt = Math.max(this.#output.length - this.#sinceStop, 0);
    const answer = wasStopping && !wasKilled ? (status ?? 128 + constants.signals[signal]) : undefined;
    const facts = { status: answer, stopStatus: this.#stopStatus, leftGroup: this.leftGroup, before: this.#output.slice(0, stoppedAt), after: this.#output.slice(stoppedAt) };
    const hasCrashed = status !== 0 && !wasKilled && !wasStopping;
    const { hasFailed: isFailed, reason: doubt } = hasCrashed ? { hasFailed: true } : await this.#supervisor.judgeShutdown(facts);
    if (!isFailed && !doubt) return { result: status };
    const lines = await this.lastLines();
    const expectation = this.#stopStatus === undefined ? "" : ` (its stopStatus is ${this.#stopStatus})`;
    const when = signal === "SIGTERM" || wasKilled ? "" : " after SIGTERM";
    const how = `${signal ?? `status ${status}`}${wasStopping ? when + expectation : ""}`;
    this.exitSummary = `the command has exited with ${how}${lines ? "" : ", and has printed nothing"}`;
    const text = lines ? `${this.exitSummary}. Its last output:\n${lines}` : this.exitSummary;
    if (isFailed) return { result: status, error: new ApplicationError(text) };
    return { result: status, doubt: `${doubt}\n${text}` };
  }

  /** Signals the process group, and returns whether it has a process. Windows has no signals, and can only kill. */
  #signal(name) {
    if (this.#isOver) return false;
    if (IS_WINDOWS) return spawnSync("taskkill", ["/T", "/F", "/PID", `${this.pid}`], { windowsHide: true }).status === 0;
    try {
      return process.kill(-this.pid, name);
    } catch {
      return false;
    }
  }
}

/** Starts a shell that kills a process group when its input closes, which also happens if this process is killed. */
function startWatchdog(group) {
  const script = `read -r line; kill -s KILL -- -${group}`;
  const watchdog = spawn("/bin/sh", ["-c", script], { stdio: ["pipe", "ignore", "ignore"], detached: true });
  watchdog.on("error", (error) => process.emitWarning(`the application may outlive this process: ${error.message}`));
  watchdog.unref();
  watchdog.stdin?.unref();
  return watchdog;
}

module.exports = { ApplicationError, CommandLaunch, FunctionLaunch };
