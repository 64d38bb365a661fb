// What the three test runners share: a failed test's reports, and the end of a test's rules and applications.
// @ts-nocheck: this file is older than the type check.
"use strict";

const { AbsenceChecks } = require("./absence.js");
const { Failures } = require("./failures.js");
const { IS_INTERNAL, RuleChecks } = require("./rule-checks.js");
const { now } = require("./time.js");
const { takeWarnings, warn } = require("./warnings.js");

const KEY = Symbol.for("klamm.watcher");

class Watcher {
  /** The running clusters, each with the supervisor of its applications. */
  #clusters = new Map();
  #tests = new Set();
  rules = new RuleChecks();
  failures = new Failures();
  absence = new AbsenceChecks();

  get isInTest() {
    return this.#tests.size > 0;
  }

  /** The test that has begun last, of those that are running. */
  get newestTest() {
    return [...this.#tests].at(-1);
  }

  started(cluster, supervisor) {
    this.#clusters.set(cluster, supervisor);
  }

  /**
   * Ends the tests that are in their after-each hooks, because a reset would empty their reports. Their applications
   * would also write to the fresh cluster.
   */
  async resetting(cluster) {
    await this.rules.adopt((rule) => rule.cluster === cluster); // the report that lists added rules begins at the last reset
    for (const test of [...this.#tests]) {
      if (test.outcome()) await this.#settle(test, test.outcome(), this.#tests.size === 1);
    }
    if (this.isInTest) this.failures.warnOfReset(cluster, this.newestTest);
  }

  /** A running test can still fail, so it keeps the report. Returns the failures that no such test takes. */
  async stopping(cluster, supervisor, isAttached) {
    const tests = [...this.#tests];
    this.#clusters.delete(cluster);
    const passed = tests.filter((test) => test.outcome() === "passed" && test.failures.length === 0);
    for (const test of tests) if (!passed.includes(test)) await this.#addReport(test, cluster, supervisor);
    const failures = await this.rules.close(cluster);
    await this.failures.undo((failure) => failure.cluster === cluster && !failure.outlastsPassedTest);
    this.failures.stopped(cluster, isAttached);
    failures.push(...(await supervisor.close()));
    await this.absence.end(cluster, failures.length === 0 && !tests.some((test) => test.outcome() === "failed"));
    if (!this.isInTest) failures.push(...takeWarnings());
    // Only a later hook can still fail a test that has passed, so a timeout of 0 gives it the cheap report.
    for (const test of passed) await this.#addReport(test, cluster, supervisor, failures.length > 0 ? undefined : 0);
    if (tests.length !== 1 || !this.#tests.has(tests[0])) return failures;
    tests[0].failures.push(...failures);
    return [];
  }

  /**
   * `outcome` returns "passed" or "failed" once the test's own function is over, and undefined until then. A subtest's
   * `name` has the form "parent > child", and `suite` the form "outer > inner > ".
   */
  begin(outcome, name = "", suite = /^.* > /s.exec(name)?.[0] ?? "") {
    const test = { since: Math.floor(now()) - 1, outcome, name, suite, reports: new Map(), failures: [] };
    this.failures.began(test);
    this.#tests.add(test);
    return test;
  }

  /** `outcome` is "passed", "failed" or "skipped". Returns the error that fails the test, and the report to show. */
  async end(test, outcome) {
    if (!this.#tests.delete(test)) return {};
    await this.#settle(test, outcome, this.#tests.size === 0);
    if (!this.isInTest) this.failures.take((failure) => failure.test); // a test that has passed leaves its outage
    const error = outcome === "passed" && test.failures.length > 0 ? new Error(test.failures.join("\n")) : undefined;
    if (!error && outcome !== "failed") return {};
    const text = [...test.reports.values()].filter(Boolean).join("\n\n");
    return { error, report: text && `what klamm saw\n${text}` };
  }

  /** Stops all clusters, and returns their errors. */
  async stopAll() {
    const outcomes = await Promise.allSettled([...this.#clusters.keys()].map((cluster) => cluster.stop()));
    return outcomes.filter((outcome) => outcome.status === "rejected").map((outcome) => outcome.reason);
  }

  /** Checks a test's rules, stops its applications, and takes its reports. Unless `isLast`, another test may own them. */
  async #settle(test, outcome, isLast) {
    const addReports = async () => {
      if (outcome === "skipped" || (outcome === "passed" && test.failures.length === 0)) return;
      for (const [cluster, supervisor] of [...this.#clusters]) await this.#addReport(test, cluster, supervisor);
    };
    const supervisors = [...this.#clusters.values()];
    await addReports(); // while the rules still hold requests
    if (isLast) test.failures.push(...(await this.rules.checkTest(outcome !== "passed")));
    // A skipped test cannot fail, so it leaves the crash of a shared application to a later test, or to `stop()`.
    if (outcome !== "skipped" && (isLast || this.#isInnermost(test))) {
      for (const supervisor of supervisors) test.failures.push(...(await supervisor.takeCrashes()));
    }
    await addReports(); // while the applications are still in their groups
    const hasPassed = () => outcome === "passed" && test.failures.length === 0;
    const isOwnOutage = (failure) => failure.test === test && failure.outlastsPassedTest && !hasPassed();
    const endWarnings = async () => {
      const warnings = outcome === "skipped" ? [] : takeWarnings(); // a skipped test leaves them, like a crash
      if (hasPassed()) test.failures.push(...warnings);
      await addReports();
      await this.failures.undo(isOwnOutage);
    };
    if (!isLast) return this.#isInnermost(test) ? endWarnings() : undefined;
    // First, because an application may wait for a paused node.
    await this.failures.undo((failure) => failure.test && (!failure.outlastsPassedTest || !hasPassed()));
    for (const supervisor of supervisors) {
      test.failures.push(...(await supervisor.endTest()));
      if (supervisor.abandonWaits() && outcome === "passed") warn("klamm: a test has passed while a wait was still running: is an await missing?");
    }
    for (const cluster of [...this.#clusters.keys()]) await this.absence.end(cluster, hasPassed());
    await endWarnings();
    await this.rules.endTest(test.failures.length === 0);
  }

  /** Returns whether all other running tests are parents of this one. */
  #isInnermost(test) {
    return [...this.#tests].every((other) => other === test || test.name.startsWith(`${other.name} > `));
  }

  /** Gives a test the report of a cluster, unless it has that already. Several objects can be attached to one cluster. */
  async #addReport(test, cluster, supervisor, timeout) {
    if (test.reports.has(cluster.controlUrl)) return;
    // Beside a test that is not its parent, the running waits may belong to that one.
    if (test.outcome() === "failed" && this.#isInnermost(test)) {
      await Promise.all([...new Set([supervisor, ...this.#clusters.values()])].map((each) => each.reportWaits(cluster.controlUrl)));
    }
    const options = { since: test.since, timeout, [IS_INTERNAL]: true };
    const { text } = await cluster.control("report", options).catch((error) => ({ text: error.message }));
    test.reports.set(cluster.controlUrl, text && `cluster ${cluster.bootstrapServers}\n${text}`);
  }
}

/** It is global, as runners load modules several times. */
function watcherOf(global = globalThis) {
  if (!global[KEY]) Object.defineProperty(global, KEY, { value: new Watcher() });
  return global[KEY];
}

module.exports = { watcherOf };
