// Requests to a cluster's control port. Tests replace fetch and node:http, so these requests use node:net.
// @ts-nocheck: this file is older than the type check.
"use strict";

const net = require("node:net");
const { checkVersion } = require("./version.js");
const { parsed, toJson } = require("./wire.js");

const RESPONSE_MS = 30_000; // after a control's own timeout

class ControlError extends Error {
  name = "ControlError";

  constructor(message, status, saw) {
    super(message);
    Object.assign(this, { status, saw });
  }
}

/** Resolves to the result and the warnings of a control. `signal` closes the connection. */
async function post(url, name, body, signal) {
  const target = new URL(`${url}/control/${encodeURIComponent(name)}`);
  const { status, result, warnings, cause } = await exchange("POST", target, toJson(body), limitMs(body), signal);
  if (result === undefined) throw new Error(`${name} failed: klamm does not respond (${cause})`);
  if (status !== 200) throw new ControlError(result.error, status, result.saw);
  return { result, warnings };
}

/** Resolves to the description of a running cluster, in the form that `klamm embed` prints. */
async function describe(address) {
  const url = `${address.includes("://") ? "" : "http://"}${address}`.replace(/(\/control)?\/*$/, "");
  // The errors name only the host, because the URL can have a secret.
  if (!URL.canParse(url) || !url.startsWith("http://")) throw new TypeError("the control URL must be such as http://127.0.0.1:9080");
  const target = new URL(`${url}/cluster`);
  const { status, result, cause } = await exchange("GET", target, "", RESPONSE_MS);
  const failure = `cannot attach to ${target.host}`;
  if (result?.bootstrap_servers) {
    checkVersion(`${failure}: its klamm`, result.version);
    return { ...result, control: url };
  }
  if (!status) throw new Error(`${failure}: no control port responds (${cause})`);
  if (result?.error && status !== 404) throw new ControlError(`${failure}: ${result.error}`, status);
  throw new Error(`${failure}: it is not a control port`);
}

async function exchange(method, { host, hostname, port, pathname }, content, timeoutMs, signal) {
  const head = `${method} ${pathname} HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n`;
  const { text = "", error } = await new Promise((resolve) => {
    const pieces = [];
    const socket = net.connect(Number(port || 80), hostname.replace(/^\[|\]$/g, ""));
    const abort = () => socket.destroy();
    signal?.addEventListener("abort", abort);
    socket.on("close", () => signal?.removeEventListener("abort", abort));
    socket.on("data", (piece) => pieces.push(piece));
    socket.on("error", (error) => resolve({ error }));
    socket.on("close", () => resolve({ text: Buffer.concat(pieces).toString() }));
    socket.setTimeout(timeoutMs, () => socket.destroy(new Error("timed out")));
    socket.write(`${head}Content-Length: ${Buffer.byteLength(content)}\r\n\r\n${content}`);
  });
  const headEnd = text.indexOf("\r\n\r\n");
  const result = parsed(text.slice(headEnd));
  const warnings = parsed(/^Klamm-Warnings:(.*)/im.exec(text.slice(0, headEnd))?.[1]) ?? [];
  return { status: Number(text.split(" ", 2)[1]), result, warnings, cause: error?.message ?? "connection closed" };
}

/** Only klamm reads other units than ms; for those, its own timeout has to do. */
function limitMs({ timeout = 10, during }) {
  const toMs = (duration) => (typeof duration === "number" ? duration * 1000 : Number(/^(\d+)ms$/.exec(duration)?.[1]));
  const totalMs = toMs(timeout) + toMs(during ?? 0);
  return totalMs >= 0 ? Math.min(totalMs + RESPONSE_MS, 2 ** 31 - 1) : 0;
}

module.exports = { ControlError, describe, post };
