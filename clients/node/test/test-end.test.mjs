// What happens at the end of a test: checks are repeated, an outage ends, and warnings can fail it.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { after, test } from "node:test";
import { attach, start } from "klamm";
import { watcherOf } from "../lib/watcher.js";
import writeLate from "./test-end/write-late.js";

const slow = { timeout: 60_000 };
const jest = { testEnvironment: "./jest.js", testMatch: ["**/test-end/jest.js"], testTimeout: 240_000, transform: {} };
const RUNNERS = {
  "node:test": [["--test-reporter=tap", "test/test-end/node.mjs"], /# pass 4\n# fail 5\n/, /not ok \d+ - good/],
  Jest: [["node_modules/jest/bin/jest.js", "--config", JSON.stringify(jest)], /5 failed, 4 passed/, /● .*good:/],
  Vitest: [["node_modules/vitest/vitest.mjs", "run", "--dir=test/test-end", "--testTimeout=240000", "--hookTimeout=240000"], /5 failed \| 4 passed/, /FAIL .*good:/],
};
const cluster = await start({ topics: ["dead", "other"], groups: ["workers:share"], startTimeout: 300_000 });
after(() => cluster.stop());

function run(args, option = "1") {
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined, FORCE_COLOR: undefined, NO_COLOR: "1", KLAMM_FAIL_ON_WARNINGS: option, KLAMM_CONTROL: cluster.controlUrl };
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd: new URL("..", import.meta.url), env, timeout: 300_000 });
  return { status, output: `${stdout}${stderr}` };
}

async function warningsOf(t, body) {
  const { mock } = t.mock.method(process.stderr, "write", () => true);
  await body().finally(() => mock.restore());
  return mock.calls.map((call) => call.arguments[0]).join("");
}

for (const [name, [args, counts, goodFailure]] of Object.entries(RUNNERS)) {
  test(`${name} fails exactly the bad tests`, () => {
    const { output } = run(args);
    assert.match(output, counts);
    assert.doesNotMatch(output, goodFailure);
    assert.match(output, /ended the pause of node 1/);
  });
}

test("without an integration, a warning fails stop() or the process", () => {
  const script = (end) => `require("klamm").attach("${cluster.controlUrl}").then(async (cluster) => {
    await cluster.records("dead", { where: {}, count: 0 });
    ${end}
  })`;
  assert.match(run(["-e", script("await cluster.stop().catch(() => console.log('rejected'))")], "true").output, /rejected/);
  assert.deepEqual(["1", "0"].map((option) => run(["-e", script("")], option).status), [1, 0]);
  assert.match(run(["-e", script("")], "yes").output, /KLAMM_FAIL_ON_WARNINGS must be 1, true, 0 or false, not 'yes'/);
});

test("stop() repeats the checks outside a test", async (t) => {
  const attached = await attach(cluster.controlUrl);
  await attached.reset(slow); // the runners' cases have written to the topic
  await attached.wait({ topic: "dead", maxRecords: 0, ...slow });
  await writeLate(cluster, "dead");
  assert.match(await warningsOf(t, () => attached.stop()), /dead/);
});

test("a failed test leaves no check", async (t) => {
  await cluster.reset(slow);
  const running = watcherOf().begin(() => undefined);
  await cluster.wait({ topic: "dead", maxRecords: 0, ...slow });
  await writeLate(cluster, "dead");
  assert.equal(await warningsOf(t, () => watcherOf().end(running, "failed")), "");
  assert.deepEqual(await cluster.recheck(), { checks: 0, tooEarly: 0 });
});

test("only a test that has passed leaves its outage, even if it is a subtest", async () => {
  const parent = watcherOf().begin(() => undefined, "parent");
  for (const [outcome, isLeft] of [["failed", false], ["passed", true]]) {
    const child = watcherOf().begin(() => undefined, "parent > child");
    await cluster.outage(slow);
    await watcherOf().end(child, outcome);
    assert.equal(await cluster.endOutage().then(() => true, (error) => error.status !== 409), isLeft);
  }
  await watcherOf().end(parent, "passed");
});

test("a failed test ends the outage of a cluster that it has detached", async () => {
  const running = watcherOf().begin(() => undefined);
  const attached = await attach(cluster.controlUrl);
  await attached.outage(slow);
  await attached.stop();
  await watcherOf().end(running, "failed");
  await assert.rejects(cluster.endOutage(), { status: 409 });
});

test("a parent's pause outlasts a subtest's reset", async () => {
  const parent = watcherOf().begin(() => undefined, "parent");
  await cluster.node(1, "pause", { failover: false });
  const child = watcherOf().begin(() => undefined, "parent > child");
  await cluster.reset(slow);
  assert.match((await cluster.report({ timeout: 0 })).text, /node 1 is paused/);
  for (const each of [child, parent]) await watcherOf().end(each, "passed");
});

test("a reset can keep topics", async () => {
  await cluster.produce("kept", "tea");
  await cluster.reset({ keepTopics: true, ...slow });
  assert.deepEqual(await cluster.records("kept"), []);
});

test("a share group has settlements", async () => {
  const none = { group: "workers", accepted: 0, rejected: 0, dropped: 0, records: [] };
  assert.deepEqual(await cluster.settlements("workers", { topic: "dead" }), none);
});

test("an object of another cluster gets a warning", async (t) => {
  const [other, attached] = [await start(), await attach(cluster.controlUrl)];
  t.after(() => Promise.all([other.stop(), attached.stop()]));
  const [fault, snapshot] = [await cluster.fault("count", { optional: true }), await cluster.snapshot(slow)];
  await Promise.all([other.fault("count", { optional: true }), other.snapshot(slow)]);
  for (const use of [() => other.wait({ fault, hits: 0 }), () => other.clear(fault), () => other.restore(snapshot)]) {
    assert.match(await warningsOf(t, use), /belongs to another cluster/);
  }
  assert.equal(await warningsOf(t, () => attached.clear(fault)), "");
});

test("a timeout names an application that has ended, until the test stops it", async () => {
  const timeout = () => cluster.records("absent", { where: () => true, timeout: 50 }).catch((error) => error.message);
  const application = await cluster.run(() => {});
  await application.wait(slow);
  assert.match(await timeout(), /has ended without an error/);
  await application.stop();
  assert.doesNotMatch(await timeout(), /has ended/);
});

test("output that was cut says so", async (t) => {
  for (const [size, warning] of [[5e6, /lacks its beginning/], [1, /^$/]]) {
    const application = await cluster.run([process.execPath, "-e", `console.log(" ".repeat(${size}))`]);
    await application.wait(slow);
    assert.match(await warningsOf(t, async () => application.output), warning);
  }
});

test("the startup rules of a concurrent test's cluster end with the last test", async () => {
  const [owner, other] = [watcherOf().begin(() => undefined), watcherOf().begin(() => undefined)];
  const own = await start({ faults: ["do=hold,api=Produce"] });
  const [first, last] = [await watcherOf().end(other, "passed"), await watcherOf().end(owner, "passed")];
  await own.stop();
  assert.equal(first.error, undefined);
  assert.match(last.error.message, /never applied/);
});

test("the rules of a stopped attachment count as checked", async (t) => {
  const running = watcherOf().begin(() => undefined);
  const own = await start();
  const attached = await attach(own.controlUrl);
  await attached.fault("count", { optional: true });
  for (const each of [attached, own]) await each.stop();
  assert.equal(await warningsOf(t, () => watcherOf().end(running, "passed")), "");
});

test("the end of a test leaves the applications of a test that begins meanwhile", async () => {
  const ending = watcherOf().begin(() => undefined);
  await ending.begun;
  let resolve;
  const promise = new Promise((done) => (resolve = done));
  const scope = ending.scopes.get(cluster);
  const end = scope.end.bind(scope);
  scope.end = (...args) => promise.then(() => end(...args));
  const ended = watcherOf().end(ending, "passed");
  const beginning = watcherOf().begin(() => undefined);
  const application = await cluster.run([process.execPath, "-e", "setInterval(() => {}, 1000)"]);
  resolve();
  await ended;
  const { isRunning } = application;
  await watcherOf().end(beginning, "passed");
  assert.deepEqual([isRunning, application.isRunning], [true, false]);
});
