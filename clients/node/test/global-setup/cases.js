/* global test */
"use strict";

const { attach, start } = require("klamm");
const servingProcess = require("../serving-process.js");

module.exports = (name) => {
  test("fails with a report", async () => {
    await (await attach()).produce(name, "tea");
    const cluster = await attach();
    cluster.records(name, { count: 2, timeout: "1h" }).catch(() => {}); // as if the runner had timed the test out
    throw new Error("on purpose");
  });

  test("fails for a rule that never applied", async () => {
    await (await attach()).fault("hold", { name, clientId: name });
  });

  test("passes with a cluster of its own", async () => {
    const own = await start();
    process.stderr.write(`own cluster in ${servingProcess(own)}\n`);
    await own.stop();
  });
};
