// The same tests for each runner. Those whose names begin with "fails" do that on purpose.
"use strict";

module.exports = ({ test, afterEach, start, fakeTimers }) => {
  const slow = { timeout: 60_000 };
  let shared; // it is never stopped
  let application, cleanUp;
  const reportTimeouts = [];

  afterEach(async () => {
    await cleanUp?.();
    cleanUp = undefined;
  });

  test("passes with fake timers and without fetch", async () => {
    const restore = fakeTimers();
    globalThis.fetch = undefined;
    shared = await start();
    await (await shared.fault("hold", { name: "earlier", optional: true, ...slow })).clear();
    restore();
    await shared.report(slow);
  });

  test("fails with a cluster that it has stopped", async () => {
    fakeTimers();
    const own = await start();
    await own.fault("hold", { name: "own", optional: true, ...slow });
    await own.stop();
    throw new Error("on purpose");
  });

  test("fails for a rule that never applied", () => shared.fault("hold", { name: "unused", ...slow }).then(() => {}));

  test("fails, and then a hook resets the cluster", async () => {
    cleanUp = () => shared.reset(slow);
    await shared.produce("deleted", "tea");
    throw new Error("on purpose");
  });

  test("fails for a crash that no wait has seen", async () => {
    await shared.run(async function unseen() {
      throw new Error("on purpose");
    });
  });

  test("passes, and its application stops before a hook resets the cluster", async () => {
    cleanUp = () => shared.reset(slow);
    application = await shared.run(async (signal) => {
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
      await shared.createTopic("last-words", slow);
    });
  });

  test("passes, and gets only the cheap report when a hook stops its cluster", async () => {
    const own = await start();
    const scope = globalThis[Symbol.for("klamm.watcher")].currentTest.scopes.get(own);
    const report = scope.report.bind(scope);
    scope.report = (timeout) => (reportTimeouts.push(timeout), report(timeout));
    cleanUp = () => own.stop();
  });

  test("passes after that", async () => {
    if (`${reportTimeouts}` !== "0") throw new Error(`the reports had the timeouts ${reportTimeouts}`);
    if (application.isRunning || (await shared.report(slow)).topics.length > 0) throw new Error("the application ran on");
    if ((await shared.clear()).rules.length > 0) throw new Error("the rule is still there");
  });
};
