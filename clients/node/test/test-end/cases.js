// A user's tests, which run with KLAMM_FAIL_ON_WARNINGS=1 on a running cluster. Those whose name begins with "bad" must fail.
"use strict";

const assert = require("node:assert/strict");
const writeLate = require("./write-late.js");

module.exports = ({ describe, test, before, after, attach }) => {
  const slow = { timeout: 60_000 };
  let cluster;

  describe("all", () => {
    before(async () => {
      cluster = await attach();
    });
    after(() => cluster.stop());

    describe("leaves a pause", () => {
      before(() => cluster.node(1, "pause", { failover: false }));
      test("good: runs with it", () => {});
    });

    describe("cleans up", () => {
      test("good: ends the pause of another suite", () => cluster.reset(slow));
    });

    describe("has a pause", () => {
      before(() => cluster.node(1, "pause", { failover: false }));
      test("bad: ends it", () => cluster.reset(slow));
    });

    describe("the rest", () => {
      test("bad: checks before the application has stopped", async () => {
        await cluster.run((signal) => new Promise((resolve) => signal.addEventListener("abort", () => resolve(writeLate(cluster, "dead")))));
        await cluster.wait({ topic: "dead", maxRecords: 0, ...slow });
      });

      test("bad: fails after an early check", async () => {
        await cluster.records("other", slow);
        await writeLate(cluster, "other");
        throw new Error("on purpose");
      });

      test("good: inherits no check", async () => {
        assert.equal((await cluster.recheck()).checks, 0);
      });

      test("bad: fails during an outage", async () => {
        await cluster.outage(slow);
        throw new Error("on purpose");
      });

      test("good: has a running cluster", async () => {
        await cluster.produce("orders", "tea");
      });

      test("bad: gets a control's warning", async () => {
        await cluster.records("orders", { where: {} });
      });
    });
  });
};
