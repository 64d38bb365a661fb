// In these tests the application is wrong, so the user's test must fail.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import net from "node:net";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { attach, start } from "klamm";
import { Supervisor } from "../lib/applications.js";
import { watcherOf } from "../lib/watcher.js";

const slow = { timeout: 60_000 };
const cluster = await start({ brokers: 2, topics: ["orders:2", "empty"], startTimeout: 300_000 });
after(() => cluster.stop());

/** Runs a user's test as the runners' integrations do, and resolves to why it has failed, or "". */
async function failuresOf(body, name = "", outcome = "passed") {
  const running = watcherOf().begin(() => undefined, name);
  await body();
  return (await watcherOf().end(running, outcome)).error?.message ?? "";
}

/** Sends an ApiVersions request, and waits for the response. */
async function ping(clientId = "t") {
  const [host, port] = cluster.brokers[0].split(":");
  const socket = net.connect(Number(port), host);
  const hex = (number, digits) => number.toString(16).padStart(digits, "0");
  const header = `${hex(10 + clientId.length, 8)}0012000000000001${hex(clientId.length, 4)}`;
  socket.write(Buffer.concat([Buffer.from(header, "hex"), Buffer.from(clientId)]));
  await once(socket, "data");
  socket.destroy();
}

async function until(holds) {
  while (!holds()) await sleep(1);
}

async function warningsOf(t, body) {
  const { mock } = t.mock.method(process.stderr, "write", () => true);
  await body();
  const text = mock.calls.map((call) => call.arguments[0]).join("");
  mock.restore();
  return text;
}

test("each condition can fail", async () => {
  await cluster.produce("orders", { key: "alice", value: { cups: 2 }, partition: 0, ...slow });
  for (const topic of ["orders", "empty"]) await cluster.seek("billing", { topic, to: "earliest", ...slow });
  const fault = await cluster.fault("count", { clientId: "t", ...slow });
  await ping();
  // Each condition holds for 0, and does not hold for 1.
  const conditions = {
    "wait.group wait.members": (n, timeout) => cluster.wait({ group: "billing", members: n, timeout }),
    "wait.disconnected_ok wait.missing_ok": (n, timeout) =>
      cluster.wait({ group: "absent", members: n, disconnectedOk: true, missingOk: n === 0, timeout }),
    "wait.lag": (n, timeout) => cluster.wait({ group: "billing", lag: 1 - n, timeout }),
    "wait.topic": (n, timeout) => cluster.wait({ group: "billing", topic: ["empty", "orders"][n], lag: 0, timeout }),
    "wait.records": (n, timeout) => cluster.wait({ topic: "orders", records: 1 + n, timeout }),
    "wait.partition": (n, timeout) => cluster.wait({ topic: "orders", partition: n, timeout }),
    "wait.fault wait.hits": (n, timeout) => cluster.wait({ fault, hits: 1 + n, timeout }),
    "records.topic records.count": (n, timeout) => cluster.records("orders", { count: 1 + n, timeout }),
    "records.partition": (n, timeout) => cluster.records("orders", { count: 1, partition: n, timeout }),
    "records.where": (n, timeout) => cluster.records("orders", { where: { key: ["alice", null][n] }, timeout }),
    "records.decode": (n, timeout) => cluster.records("orders", { decode: "json", where: { value: { cups: 2 + n } }, timeout }),
    "an async predicate": (n, timeout) => cluster.records("orders", { where: async (record) => record.partition === n, timeout }),
  };
  for (const [name, condition] of Object.entries(conditions)) {
    await condition(0, slow.timeout);
    await assert.rejects(condition(1, 100), { status: 408 }, name);
  }
  await fault.clear();
  await cluster.wait({ topic: "orders-dlq", maxRecords: 0, ...slow });
  await assert.rejects(cluster.wait({ topic: "orders", maxRecords: 0, ...slow }), { status: 409 }, "wait.max_records");
});

test("an expectation fails as an assertion", async () => {
  const failures = await failuresOf(async () => {
    await cluster.createTopic("bills", slow);
    await cluster.produce("bills", { key: Buffer.from([255]), value: { inCents: 700, id: 7 }, ...slow });
    const bill = { key: Buffer.from([255]), value: { inCents: 700 } };
    await assert.rejects(cluster.expect("bills", [], slow), { name: "AssertionError", message: /"id": 7/ }, "expect.records");
    await assert.rejects(cluster.expect("empty", [bill], { timeout: 100 }), { name: "AssertionError" }, "expect.topic");
    await assert.rejects(cluster.expect("empty", [], { timeout: 100 }), /pass during/, "expect.during");
    assert.deepEqual((await cluster.expect("bills", [bill], slow))[0].value, { inCents: 700, id: 7 });
    await assert.rejects(cluster.expect("blils", [], { during: 1, ...slow }), /mistyped-topic/);
    await cluster.expect("blils", [], { during: 1, allow: ["mistyped-topic"], ...slow });
    await cluster.allow("mistyped-topic");
    await cluster.expect("blils", [], { during: 1, ...slow });
  });
  assert.equal(failures, "");
});

test("each request filter can fail", async () => {
  await ping();
  assert.notEqual((await cluster.requests("ApiVersions", { clientId: "t", node: 1, ...slow })).requests.length, 0);
  const filters = {
    "requests.api": { api: "Produce" },
    "requests.topic": { topic: "orders" },
    "requests.group": { group: "billing" },
    "requests.client_id": { clientId: "other" },
    "requests.node": { node: 2 },
    "requests.since": { since: Date.now() + 1000 },
  };
  for (const [name, { api, ...filter }] of Object.entries(filters)) {
    assert.deepEqual((await cluster.requests(api, { ...filter, ...slow })).requests, [], name);
  }
});

test("an incomplete request log is not silent", async (t) => {
  for (let count = 0; count < 150; count++) await ping("t".repeat(32_000));
  const query = (complete) => cluster.requests("ApiVersions", { clientId: "other", complete, ...slow });
  await assert.rejects(query(true), { status: 409 }, "requests.complete");
  await assert.rejects(query(undefined), /the list is incomplete/);
  assert.equal(await warningsOf(t, () => query(false)), "");
});

test("a predicate that looks up a function gets only a warning", async (t) => {
  await cluster.produce("orders", "tea");
  for (const handler of [ping, String.prototype.trim, Buffer.prototype.toString]) {
    const where = (record) => ({ tea: handler })[record.value];
    assert.match(await warningsOf(t, () => cluster.records("orders", { where, ...slow })), /returned the function \w+, which is always true/);
  }
});

test("a filter warns of a field that is undefined", async (t) => {
  const where = { value: { cups: undefined } };
  assert.match(await warningsOf(t, () => cluster.records("orders", { where, count: 0, ...slow })), /where.value.cups is undefined/);
});

test("an expected rejection cannot hide a failed check", async (t) => {
  /** Does what `await using` does if its block throws, and expects any rejection. */
  const rejectsUsing = (resource) =>
    assert.rejects(Promise.reject(new Error("the block's own error")).finally(() => resource[Symbol.asyncDispose]()));
  const usingRule = (optional) => async () => rejectsUsing(await cluster.fault("hold", { api: "EndTxn", optional, ...slow }));
  assert.match(await failuresOf(usingRule(false)), /never applied/);
  assert.equal(await warningsOf(t, async () => assert.equal(await failuresOf(usingRule(true)), "")), "");

  const application = await cluster.run(() => Promise.reject(new Error("broken")));
  assert.match(await warningsOf(t, () => rejectsUsing(application)), /broken/);

  const attached = await attach(cluster.controlUrl);
  await attached.fault("hold", { api: "EndTxn", ...slow });
  assert.match(await warningsOf(t, () => rejectsUsing(attached)), /never applied/);
});

test("an unused rule fails its own test, and only a test that passes can leave a rule for later tests", async () => {
  const rules = {
    "fault.error": { error: "NOT_ENOUGH_REPLICAS" },
    "fault.lose_request": {},
    "fault.lose_response": {},
    "fault.delay": { ms: 1000 },
    "fault.hold": {},
    "fault.count": {},
    "fault.drop": {},
    "fault.close": {},
    "fault.cut": { bytes: 1 },
    "fault.garble": { bytes: 1 },
    "fault.corrupt": { api: "Fetch" },
    "fault.throttle": { bytesPerS: 1 },
    "fault.run": { control: "note x" },
  };
  for (const [name, keys] of Object.entries(rules)) {
    const failures = await failuresOf(() => cluster.fault(name.split(".")[1], { api: "Produce", name, ...keys, ...slow }));
    assert.ok(failures.includes(`(${name}) never applied`), failures);
  }
  assert.match(await failuresOf(() => cluster.control("fault", { do: "hold", ...slow })), /never applied/);
  const adding = async () => {
    await cluster.fault("run", { clientId: "t", control: "fault hold api=Produce name=added", ...slow });
    await ping();
    await cluster.reset(slow);
  };
  assert.match(await failuresOf(adding), /\(added\) never applied/);
  const expectingNoHit = async () => cluster.wait({ fault: await cluster.control("fault", { do: "count", ...slow }), hits: 0 });
  assert.equal(await failuresOf(expectingNoHit), "");
  assert.equal(await failuresOf(() => cluster.control("fault", { do: "count", ...slow }).then(() => cluster.report(slow))), "");

  await failuresOf(() => Promise.all([true, false].map((optional) => cluster.fault("hold", { api: "Produce", optional, ...slow }))));
  assert.equal(await failuresOf(() => cluster.fault("count", slow).then(() => ping())), "");
  assert.deepEqual((await cluster.clear(undefined, slow)).rules.map((rule) => rule.hits), [1]);
});

test("a failure during shutdown fails the test", async () => {
  const expected = {
    "'echo panic: lost; exit 1'": /status 1 after SIGTERM/,
    "'kill -KILL $$'": /SIGKILL after SIGTERM/,
    "'exit 0'": /^$/,
    "'exit 143'": /^$/,
    "'exit 241'": /^$/,
    "-": /^$/,
    "'echo signal: terminated; exit 1'": /^$/, // as `go run` does
  };
  for (const [action, failures] of Object.entries(expected)) {
    const body = async () => {
      const application = await cluster.run(["sh", "-c", `trap ${action} TERM; (echo ready; exec sleep 300) & wait`]);
      await until(() => application.output);
    };
    assert.match(await failuresOf(body), failures);
  }
  const main = (signal) => once(signal, "abort").then(() => assert.fail("the last commit has failed"));
  assert.match(await failuresOf(() => cluster.run(main)), /the last commit has failed/);
});

async function verdictOfStop(t, application) {
  await until(() => application.output.includes("ready"));
  let failure;
  const warnings = await warningsOf(t, () => application.stop(slow).catch((error) => (failure = error)));
  if (failure) return "failed";
  return warnings.includes("may have failed") ? "doubtful" : "clean";
}

test("the shared table of shutdowns", async (t) => {
  const cwd = fileURLToPath(new URL("../../go/testdata", import.meta.url));
  for (const each of JSON.parse(readFileSync(`${cwd}/shutdowns.json`, "utf8"))) {
    const words = ["sh", "shutdown.sh", each.before, each.after, each.status];
    const application = await cluster.run(words, { cwd, stopStatus: each.expected ?? undefined });
    assert.equal(await verdictOfStop(t, application), each.verdict, each.name);
  }
});

test("a consumer that has left before the stop gets a warning", async (t) => {
  await cluster.produce("orders", { value: "tea", ...slow });
  const script = '"$KLAMM_EXECUTABLE" consume orders --group leaving --from-beginning -n 1; echo Error; echo "  at ready"; exec sleep 300';
  assert.equal(await verdictOfStop(t, await cluster.run(["sh", "-c", script])), "doubtful");
});

test("a killed member counts if the test says so", async () => {
  const application = await cluster.run([process.env.KLAMM_EXECUTABLE, "consume", "orders", "--group", "killed"]);
  await cluster.wait({ group: "killed", members: 1, ...slow });
  await application.kill();
  await cluster.wait({ group: "killed", members: 1, disconnectedOk: true, ...slow });
});

test("a failure hides the command's secrets", async () => {
  const words = ["false", "pg://u:a@db", "--pwd", "b", "DB_PASS=c", "--api-key", "d", "auth.mode=e"];
  const failures = await failuresOf(() => cluster.run(words).then((application) => until(() => !application.isRunning)));
  assert.ok(failures.includes("`false pg://u:<hidden>@db --pwd <hidden> DB_PASS=<hidden> --api-key <hidden> auth.mode=e`"), failures);
});

test("a shared application fails the test during which it crashed", async (t) => {
  let crash;
  const shared = await cluster.run(() => new Promise((_, reject) => (crash = () => reject(new Error("broken")))));
  assert.match(await failuresOf(crash), /broken/);

  await shared.restart();
  const parent = async () => assert.match(await failuresOf(crash, "parent > child"), /broken/);
  assert.equal(await failuresOf(parent, "parent"), "");

  await shared.restart();
  assert.equal(await failuresOf(() => (crash(), until(() => !shared.isRunning)), "", "skipped"), "");
  assert.match(await failuresOf(() => {}), /broken/);

  await shared.restart();
  let abandoned;
  const forgetful = () => void (abandoned = cluster.wait({ topic: "empty", ...slow }).catch(() => {}));
  assert.match(await warningsOf(t, () => failuresOf(forgetful)), /is an await missing/);
  assert.match(await failuresOf(crash), /broken/);
  await cluster.produce("empty", "tea");
  await abandoned;
});

test("the startup rule of a cluster that nothing stops fails a file in Jest, and gets a warning elsewhere", () => {
  const config = { testEnvironment: "./jest.js", testMatch: ["**/never-stopped/jest.js"], testTimeout: 240_000, transform: {} };
  const runs = [
    [["node_modules/jest/bin/jest.js", "--config", JSON.stringify(config)], 1, /\(startup\) never applied/],
    [["node_modules/vitest/vitest.mjs", "run", "--dir=test/never-stopped", "--hookTimeout=240000"], 0, /have not been checked/],
    [["-e", 'require("klamm").start({ faults: ["do=hold"] })'], 0, /have not been checked/],
  ];
  for (const [args, expected, text] of runs) {
    const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd: new URL("..", import.meta.url), timeout: 300_000 });
    assert.match(`${stdout}${stderr}`, text);
    assert.equal(status, expected, `${stdout}${stderr}`);
  }
});

test("options that are no object are refused", async () => {
  for (const options of [() => false, "paid", [5], 5]) {
    await assert.rejects(cluster.records("orders", options), /the options must be an object/);
  }
});

test("a wait that outlives its cluster asks whether an await is missing", async () => {
  const own = await start({ topics: ["empty"], startTimeout: 300_000 });
  const waits = [{ count: 1 }, { where: () => false }].map((options) => own.records("empty", { ...options, ...slow }));
  await Promise.all([...waits.map((wait) => assert.rejects(wait, /stopped during a control: is an await missing/)), own.stop()]);
});

test("output that the cluster cannot redact is omitted", async () => {
  const supervisor = new Supervisor({ note: () => Promise.reject(new Error()) });
  assert.match(await supervisor.redact("boom"), /^\(omitted: /);
  assert.equal(await supervisor.redact("boom", "a name"), "a name");
});

test("a failed connection is among the errors", async (t) => {
  const own = await start();
  t.after(() => own.stop());
  const [host, port] = own.bootstrapServers.split(":");
  const socket = net.connect(Number(port), host).resume();
  socket.write("GET / HTTP/1.1\r\n\r\n");
  await once(socket, "close");
  assert.deepEqual((await own.report()).errors.map(({ api }) => api), ["connection"]);
});
