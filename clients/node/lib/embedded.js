// Starts a cluster with `klamm embed`: in the shared process if possible, and otherwise in its own.
// @ts-nocheck: this file is older than the type check.
"use strict";

const { spawn } = require("node:child_process");
const fs = require("node:fs");
const path = require("node:path");
const { version } = require("../package.json");
const { command } = require("./command.js");
const { sharedProcesses } = require("./shared-process.js");
const { resolvesWithin } = require("./time.js");
const { print } = require("./warnings.js");
const { camelCaseText, parsed, toJson } = require("./wire.js");

/** klamm kills the nodes if a clean stop takes longer than this, unless the user has allowed more. */
const STOP_MS = 30_000;
const KILL_MS = 5000;

/** Resolves to the description of a new cluster, and a function that stops it. It also ends when this process does. */
async function embed(spec, timeoutMs, allowedStopMs, ownProcess) {
  const [program, ...first] = command();
  const words = [path.resolve(program), ...first];
  const stopMs = Math.ceil(Math.min(Math.max(allowedStopMs, STOP_MS), 2 ** 31 - 1 - KILL_MS)); // the maximum of a timer
  const env = { ...environment(), KLAMM_STOP_TIMEOUT_MS: `${stopMs}` };
  const start = { words, options: toJson(spec), directory: workingDirectory(), env, timeoutMs, stopMs };
  const [{ older }, key] = [sharedProcesses(), start.words.join("\0")];
  if (ownProcess || process.env.KLAMM_OWN_PROCESS === "1" || older.has(key)) return inOwnProcess(start);
  const shared = await inSharedProcess(start, key);
  if (shared) return shared;
  const own = await inOwnProcess(start);
  if (!older.has(key)) print(`klamm: ${start.words[0]} is older than this package, so each cluster needs a new process: upgrade it`);
  older.add(key);
  return own;
}

/** Resolves to undefined if the program lacks `--shared`. */
async function inSharedProcess(start, key) {
  const { options, directory, env, timeoutMs } = start;
  const fields = `"start":${options},${JSON.stringify({ directory, environment: env }).slice(1, -1)}`;
  for (;;) {
    const { shared, id, isNew } = sharedProcesses().use(key, () => spawnEmbed(start, "--shared"));
    const response = await call(shared, id, fields, timeoutMs);
    if (isNew && shared.version && isBefore(shared.version, version)) {
      print(`klamm: ${start.words[0]} has version ${shared.version}, but this package needs ${version}: upgrade it`);
    }
    if (response.ready) {
      const stop = async () => {
        const { isLate, hasEnded } = await call(shared, id, '"stop":true', start.stopMs + KILL_MS);
        await shared.release(isLate || hasEnded);
      };
      return { ready: response.ready, stop };
    }
    if (response.isLate) shared.send(id, '"stop":true');
    const isUnfit = response.isLate || response.hasEnded || response.needs_new_process;
    await shared.release(isUnfit);
    if (response.isLate) throw new Error(notReady(timeoutMs));
    if (!shared.version) return undefined;
    // An earlier test may have killed the process, or had other variables.
    if (isNew || !isUnfit) throw notStarted(response);
  }
}

/** Resolves to the response to a request, and prints its warnings. */
async function call(shared, id, fields, timeoutMs) {
  const line = shared.call(id, fields);
  if (!(await resolvesWithin(line, timeoutMs))) {
    shared.settle(id);
    return { isLate: true };
  }
  const response = parsed(await line) ?? { hasEnded: true };
  response.warnings?.forEach(print);
  return response;
}

/** Tests replace timers, so the timeouts here are those of sockets. */
async function inOwnProcess(start) {
  const [[program], input, { timeoutMs }] = [start.words, `${start.options}\n`, start];
  const child = spawnEmbed(start);
  const ended = new Promise((resolve) => {
    child.on("error", (error) => resolve(`cannot run ${program}: ${error.message}`));
    child.on("close", (code, signal) => {
      const how = signal ?? `status ${code}`;
      resolve(`${program} ended with ${how} before the cluster was ready; it needs the command "klamm embed"`);
    });
  });
  if (!child.pid) throw new Error(await ended);
  const kill = () => [child.kill("SIGKILL"), child.stdin.destroy(), child.stdout.destroy()];
  const stop = async () => {
    child.ref();
    child.stdout.ref().setTimeout(start.stopMs + KILL_MS, kill);
    child.stdin.end();
    await ended;
  };
  child.stdin.on("error", () => {}).write(input); // `ended` has the cause
  let ready;
  try {
    ready = await new Promise((resolve, reject) => {
      let text = "";
      child.stdout.setEncoding("utf8").on("data", (piece) => {
        if ((text += piece).includes("\n")) resolve(parsed(text.split("\n")[0]));
      });
      child.stdout.setTimeout(timeoutMs, () => reject(new Error(notReady(timeoutMs))));
      ended.then((cause) => reject(new Error(cause)));
    });
    if (!ready?.control && !ready?.error) throw new Error(`${program} did not print the line of "klamm embed"`);
  } catch (error) {
    kill();
    await ended;
    throw error;
  }
  if (ready.error) {
    await stop();
    throw notStarted(ready);
  }
  child.stdout.setTimeout(0);
  for (const handle of [child, child.stdin, child.stdout]) handle.unref();
  return { ready, stop };
}

function spawnEmbed({ words: [program, ...first], directory, env }, ...flags) {
  const options = { stdio: ["pipe", "pipe", "inherit"], cwd: directory, env: { ...env, KLAMM_ERROR_DETAILS: "1" }, windowsHide: true };
  return /\.(cmd|bat)$/i.test(program)
    ? spawn([`"${program}"`, "embed", ...flags].join(" "), { ...options, shell: true })
    : spawn(program, [...first, "embed", ...flags], options);
}

/** Returns the variables as `spawn` passes them on. In Jest, `process.env` is a plain object that can hold numbers. */
function environment() {
  const variables = {};
  for (const name in process.env) if (process.env[name] !== undefined) variables[name] = `${process.env[name]}`;
  return variables;
}

function workingDirectory() {
  try {
    return fs.existsSync(process.cwd()) ? process.cwd() : undefined;
  } catch {
    return undefined; // it has been deleted
  }
}

/** Compares two versions such as "0.10.1" by their first three numbers. */
function isBefore(one, other) {
  const padded = (text) => `${text.match(/\d+/g)?.slice(0, 3).map((number) => number.padStart(9, "0"))}`;
  return padded(one) < padded(other);
}

/** Returns the error for a failure response, with the options named as `start` takes them. */
function notStarted({ error, reason, unknown_option: unknown, options }) {
  const keys = options && [...options.map(camelCaseText), "startTimeout", "ownProcess"].join(", ");
  const plain = reason ?? error?.replace(/^the cluster did not start: /, ""); // klamm 0.2 sends no reason
  const cause = keys ? `unknown key '${camelCaseText(unknown)}'; the keys are ${keys}` : plain;
  return new Error(`klamm did not start: ${cause ?? "its process has ended unexpectedly"}`);
}

function notReady(timeoutMs) {
  return `klamm was not ready after ${timeoutMs} ms (startTimeout)`;
}

module.exports = { embed };
