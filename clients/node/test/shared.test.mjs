// Clusters share one process, and other processes can attach to them. These tests change the environment.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import os from "node:os";
import path from "node:path";
import { test } from "node:test";
import { attach, start } from "klamm";
import pid from "./serving-process.js";

const isAlive = (id) => spawnSync("kill", ["-0", id]).status === 0;

async function started(t, options) {
  const cluster = await start(options);
  t.after(() => cluster.stop());
  return cluster;
}

function setVariable(t, name, value) {
  const before = process.env[name];
  process.env[name] = value;
  t.after(() => (before === undefined ? delete process.env[name] : (process.env[name] = before)));
}

function folder(t) {
  const made = fs.mkdtempSync(path.join(os.tmpdir(), "klamm-test-"));
  t.after(() => fs.rmSync(made, { recursive: true }));
  return made;
}

function standardError(t) {
  const { mock } = t.mock.method(process.stderr, "write", () => true);
  return () => mock.calls.map((call) => call.arguments[0]).join("");
}

test("clusters share a process, and each gets its own warnings and errors", async (t) => {
  const printed = standardError(t);
  const failure = assert.rejects(start({ broker: 3 }), /did not start: unknown key 'broker'/);
  const clusters = await Promise.all([0, 1, 2, 3].map((number) => started(t, { topics: [`t${number}`] })));
  await failure;
  const first = pid(clusters[0]);
  for (const [number, cluster] of clusters.entries()) {
    assert.equal(pid(cluster), first);
    assert.deepEqual((await cluster.report()).topics.map((topic) => topic.topic), [`t${number}`]);
    await cluster.stop();
  }
  assert.equal(printed(), "");
  setVariable(t, "BROKERS_OF_THIS_TEST", "a");
  assert.equal(pid(await started(t, { settings: { "zookeeper.connect": "zk:1" } })), first);
  assert.match(printed(), /zookeeper\.connect/);
  assert.notEqual(pid(await started(t, { ownProcess: true })), first);
  setVariable(t, "KLAMM_OWN_PROCESS", "1");
  assert.notEqual(pid(await started(t)), first);
  await assert.rejects(start({ ownProcess: "yes" }), /ownProcess must be true or false/);
});

test("variables need not be strings, as in Jest's copy of process.env", async (t) => {
  const before = process.env;
  t.after(() => (process.env = before));
  process.env = { ...before, PARTITIONS: 3, UNSET: undefined };
  const settings = {
    "config.providers": "env",
    "config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
    "num.partitions": "${env:PARTITIONS}",
  };
  await started(t, { settings });
});

test("a killed process is replaced", async (t) => {
  const killed = await start();
  const id = pid(killed);
  process.kill(id, "SIGKILL");
  assert.notEqual(pid(await started(t)), id);
  await killed.stop();
});

test("relative paths follow the working directory", async (t) => {
  const [earlier, before] = [await start(), process.cwd()];
  t.after(() => process.chdir(before));
  process.chdir(folder(t));
  fs.writeFileSync("seed.json", '{"topics": [{"name": "here"}]}');
  assert.deepEqual(await (await started(t, { seed: "seed.json" })).records("here"), []);
  await earlier.reset();
  const id = pid(earlier);
  await earlier.stop();
  assert.equal(isAlive(id), false);
});

test("a start that times out leaves the others running", async (t) => {
  const other = await started(t);
  await assert.rejects(start({ brokers: 3, startTimeout: 1 }), /not ready after 1 ms/);
  await other.reset();
});

test("a klamm of another version is refused", async (t) => {
  const { version } = createRequire(import.meta.url)("../package.json");
  const [script, server] = [path.join(folder(t), "klamm"), createServer().listen(0, "127.0.0.1")];
  t.after(() => server.close());
  await once(server, "listening");
  setVariable(t, "KLAMM_EXECUTABLE", script);
  for (const other of ["0.1.10", "99.0.0", undefined]) {
    const line = JSON.stringify({ version: other, control: "http://127.0.0.1:1", bootstrap_servers: "127.0.0.1:1" });
    const fact = other ? `has version ${other}` : "does not report its version";
    const message = new RegExp(`klamm ${fact}, but this package needs klamm ${version}: install that version`);
    fs.writeFileSync(script, `#!/bin/sh\necho '${line}'; while read line; do :; done`, { mode: 0o755 });
    for (const ownProcess of [false, true]) await assert.rejects(start({ ownProcess }), message);
    server.once("request", (_, response) => response.end(line));
    await assert.rejects(attach(`127.0.0.1:${server.address().port}`), message);
  }
});

test("an attached cluster has the controls, and keeps running without its rules", async (t) => {
  const owner = await started(t, { secure: "scram", registry: true });
  setVariable(t, "KLAMM_CONTROL", `${owner.controlUrl}/`);
  const attached = await attach();
  assert.deepEqual({ ...attached }, { ...owner });
  await attached.createTopic("theirs");
  await attached.fault("hold", { name: "unused" });
  await attached.fault("hold", { name: "optional", optional: true });
  await owner.fault("count", { name: "mine", optional: true });
  await assert.rejects(attached.stop(), /fault 1 \(unused\) never applied/);
  assert.deepEqual(await owner.records("theirs"), []);
  assert.deepEqual((await owner.clear()).rules.map((rule) => rule.id), [3]);
});

test("an attach that fails names the cause, but not the secret", async () => {
  await assert.rejects(attach(""), /KLAMM_CONTROL/);
  await assert.rejects(attach("https://127.0.0.1:1"), /must be such as/);
  const cluster = await start({ registry: true });
  await assert.rejects(attach(cluster), /must be a string/);
  await assert.rejects(attach(cluster.registry), /not a control port/);
  await assert.rejects(attach(cluster.controlUrl.slice(0, -1)), { status: 403 });
  await cluster.stop();
  await assert.rejects(attach(cluster.controlUrl), /^Error: cannot attach to [\d.:]+: no control port responds/);
});
