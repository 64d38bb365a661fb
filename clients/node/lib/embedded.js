// The process of `klamm embed`, and its control port.
// Tests replace timers, fetch and node:http. So all timeouts here are those of sockets, and requests use node:net.
"use strict";

const { spawn } = require("node:child_process");
const net = require("node:net");
const { command } = require("./command.js");
const { toJson } = require("./wire.js");

const STOP_MS = 30_000;
const RESPONSE_MS = 30_000; // after a control's own timeout

class ControlError extends Error {
  name = "ControlError";

  constructor(message, status, saw) {
    super(message);
    Object.assign(this, { status, saw });
  }
}

/** Resolves to the line that klamm prints, and a function that ends it. It also ends when this process does. */
async function embed(spec, timeoutMs) {
  const input = `${toJson(spec)}\n`;
  const [program, ...first] = command();
  const options = { stdio: ["pipe", "pipe", "inherit"], env: process.env, windowsHide: true };
  const child = /\.(cmd|bat)$/i.test(program)
    ? spawn(`"${program}" embed`, { ...options, shell: true })
    : spawn(program, [...first, "embed"], options);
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
    child.stdout.ref().setTimeout(STOP_MS, kill);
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
      child.stdout.setTimeout(timeoutMs, () => reject(new Error(`klamm was not ready after ${timeoutMs} ms (startTimeout)`)));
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
    throw new Error(`klamm did not start: ${ready.error}`);
  }
  child.stdout.setTimeout(0);
  for (const handle of [child, child.stdin, child.stdout]) handle.unref();
  return { ready, stop };
}

/** Resolves to the result of a control. `signal` closes the connection. */
async function post(url, name, body, signal) {
  const { host, hostname, port, pathname } = new URL(`${url}/control/${encodeURIComponent(name)}`);
  const content = toJson(body);
  const head = `POST ${pathname} HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n`;
  const response = await new Promise((resolve) => {
    const pieces = [];
    const socket = net.connect(Number(port), hostname);
    signal?.addEventListener("abort", () => socket.destroy());
    socket.on("data", (piece) => pieces.push(piece));
    socket.on("error", (error) => resolve({ error }));
    socket.on("close", () => resolve({ text: Buffer.concat(pieces).toString() }));
    socket.setTimeout(limitMs(body.timeout), () => socket.destroy(new Error("timed out")));
    socket.write(`${head}Content-Length: ${Buffer.byteLength(content)}\r\n\r\n${content}`);
  });
  const result = parsed(response.text?.slice(response.text.indexOf("\r\n\r\n")));
  if (result === undefined) {
    throw new Error(`${name} failed: klamm does not respond (${response.error?.message ?? "connection closed"})`);
  }
  const status = Number(response.text.split(" ", 2)[1]);
  if (status !== 200) throw new ControlError(result.error, status, result.saw);
  return result;
}

/** Only klamm reads durations with units; for those, its own timeout has to do. */
function limitMs(timeout = 10) {
  return typeof timeout === "number" && timeout >= 0 ? Math.min(timeout * 1000 + RESPONSE_MS, 2 ** 31 - 1) : 0;
}

function parsed(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

module.exports = { ControlError, embed, post };
