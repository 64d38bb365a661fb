// The same tests for each runner. Those whose names begin with "fails" do that on purpose.
"use strict";

module.exports = ({ test, start, fakeTimers }) => {
  const slow = { timeout: 60_000 };
  let shared; // it is never stopped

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

  test("passes after that", async () => {
    if ((await shared.clear()).rules.length > 0) throw new Error("the rule is still there");
  });
};
