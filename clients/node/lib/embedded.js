// Starts a cluster with `klamm embed`: in the shared process, or on request in its own.
// @ts-nocheck: this file is older than the type check.
"use strict";

const { spawn } = require("node:child_process");
const fs = require("node:fs");
const path = require("node:path");
const { version } = require("../package.json");
const { command } = require("./command.js");
const { sharedProcesses } = require("./shared-process.js");
const { resolvesWithin } = require("./time.js");
const { checkVersion } = require("./version.js");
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
  return ownProcess || process.env.KLAMM_OWN_PROCESS === "1" ? inOwnProcess(start) : inSharedProcess(start);
}

async function inSharedProcess(start) {
  const [[program], key] = [start.words, start.words.join("\0")];
  const { options, directory, env, timeoutMs } = start;
  const fields = `"start":${options},${JSON.stringify({ directory, environment: env }).slice(1, -1)}`;
  for (;;) {
    const { shared, id, isNew } = sharedProcesses().use(key, () => spawnEmbed(start, "--shared"));
    const response = await call(shared, id, fields, timeoutMs);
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
    if (shared.greeting === undefined) throw notKlamm(program, await shared.exited);
    checkFirstLine(program, parsed(shared.greeting));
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
    child.on("error", (error) => resolve(`cannot be run: ${error.message}`));
    child.on("close", (code, signal) => resolve(`ended with ${signal ?? `status ${code}`}`));
  });
  if (!child.pid) throw notKlamm(program, await ended);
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
      ended.then((cause) => reject(notKlamm(program, cause)));
    });
    checkFirstLine(program, ready); // first, because another version explains errors such as an unknown option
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
  const options = { stdio: ["pipe", "pipe", "inherit"], cwd: directory, env, windowsHide: true };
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

/** Throws unless the program's parsed first line is that of this package's klamm. */
function checkFirstLine(program, line) {
  if (!line) throw notKlamm(program, 'did not print the line of "klamm embed"');
  checkVersion(program, line.version);
}

function notKlamm(program, fact) {
  return new Error(`klamm did not start: ${program} ${fact}; it must be klamm ${version}`);
}

/** Returns the error for a failure response, with the options named as `start` takes them. */
function notStarted({ error, reason, unknown_option: unknown, options }) {
  const keys = options && [...options.map(camelCaseText), "startTimeout", "ownProcess"].join(", ");
  const cause = keys ? `unknown key '${camelCaseText(unknown)}'; the keys are ${keys}` : (reason ?? error);
  return new Error(`klamm did not start: ${cause ?? "its process has ended unexpectedly"}`);
}

function notReady(timeoutMs) {
  return `klamm was not ready after ${timeoutMs} ms (startTimeout)`;
}

module.exports = { embed };
