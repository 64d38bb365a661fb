// What the three test runners share: the scopes of the running tests, their applications, and their reports.
// @ts-nocheck: this file is older than the type check.
"use strict";

const { Scope } = require("./scopes.js");
const { failExit, takeWarnings, warn } = require("./warnings.js");

const KEY = Symbol.for("klamm.watcher");

class Watcher {
  /**
   * The running clusters. Each has the `supervisor` of its applications, and the scope `run` for calls outside tests.
   * `overlap` has the calls that may belong to any of several running tests, until the last one ends.
   */
  #clusters = new Map();
  #tests = new Set();
  #warnsAtExit = false;

  get isInTest() {
    return this.#tests.size > 0;
  }

  /** The test that a call belongs to, unless there is none or it may be any of several. */
  get currentTest() {
    return [...this.#tests].findLast((test) => this.#isInnermost(test));
  }

  /** Resolves when the cluster knows the running tests. */
  async started(cluster, supervisor, { isAttached, hasRules }) {
    const run = new Scope(cluster.controlUrl, undefined, "run", !isAttached);
    const [known, owner] = [{ supervisor, run }, this.currentTest];
    this.#clusters.set(cluster, known);
    if (hasRules) this.addedRule(cluster);
    // The startup rules belong to the test that has started the cluster, which may be any of several.
    if (this.isInTest && !owner) known.overlap = new Scope(cluster.controlUrl, run, "run", !isAttached);
    const begun = [...this.#tests].map((test) => this.#beginScope(test, cluster, test === owner && !isAttached));
    await Promise.all([run.id, known.overlap?.id, ...begun]);
  }

  #beginScope(test, cluster, fromStartup) {
    const parentTest = [...this.#tests].findLast((other) => test.name.startsWith(`${other.name} > `));
    const parent = parentTest?.scopes.get(cluster) ?? this.#clusters.get(cluster).run;
    // Several objects can be attached to one cluster. Their calls must not look like those of separate tests.
    const isFurther = [...test.scopes.values()].some((scope) => scope.url === cluster.controlUrl);
    test.scopes.set(cluster, new Scope(cluster.controlUrl, parent, isFurther ? "run" : "test", fromStartup));
    return test.scopes.get(cluster).id;
  }

  /** Resolves to the id of the scope that a call belongs to. */
  scopeId(cluster) {
    const known = this.#clusters.get(cluster);
    if (!this.isInTest) return known?.run.id;
    if (this.currentTest || !known) return this.currentTest?.scopes.get(cluster)?.id;
    return (known.overlap ??= new Scope(cluster.controlUrl, known.run, "run")).id;
  }

  /** The end of the scope checks an expectation again, so losing the scope must get a warning. */
  expected(cluster) {
    const known = this.#clusters.get(cluster);
    if (known) known.run.cluster.hasRules = true;
  }

  addedRule(cluster) {
    const known = this.#clusters.get(cluster);
    if (!known) return;
    known.run.cluster.hasRules = true;
    known.needsStop ||= !this.isInTest;
    if (!this.#warnsAtExit) for (const listener of [() => this.warnOfUnchecked(), failExit]) process.once("exit", listener);
    this.#warnsAtExit = true;
  }

  /** Only `stop()` checks the rules that were added outside a test, such as those of a global setup. */
  warnOfUnchecked() {
    for (const [{ bootstrapServers }, { needsStop }] of this.#clusters) {
      if (needsStop) warn(`klamm: the fault rules of the cluster ${bootstrapServers} have not been checked: call its stop() after the tests`);
    }
  }

  /**
   * Ends the tests that are in their after-each hooks, because a reset would empty their reports. Their applications
   * would also write to the fresh cluster.
   */
  async resetting() {
    for (const test of [...this.#tests]) {
      if (test.outcome()) await this.#settle(test, test.outcome(), this.#tests.size === 1);
    }
  }

  /** A running test can still fail, so it keeps the report. Returns the failures that no such test takes. */
  async stopping(cluster, isAttached) {
    const [tests, { supervisor, run }] = [[...this.#tests], this.#clusters.get(cluster)];
    const passed = tests.filter((test) => test.outcome() === "passed" && test.failures.length === 0);
    for (const test of tests) if (!passed.includes(test)) await this.#addReport(test, cluster);
    const failures = shown(await run.end("passed", { keep_open: true }));
    run.cluster.hasRules = false;
    failures.push(...(await supervisor.close()));
    const ended = await run.end("passed");
    if (failures.length === 0 && !tests.some((test) => test.outcome() === "failed")) failures.push(...shown(ended));
    if (!this.isInTest) failures.push(...takeWarnings());
    // Only a later hook can still fail a test that has passed, so a timeout of 0 gives it the cheap report.
    for (const test of passed) await this.#addReport(test, cluster, failures.length > 0 ? undefined : 0);
    this.#clusters.delete(cluster);
    run.cluster.isGone = !isAttached; // a test that fails can still end the outage of an attached cluster
    if (tests.length !== 1 || !this.#tests.has(tests[0])) return failures;
    tests[0].failures.push(...failures);
    return [];
  }

  /**
   * `outcome` returns "passed" or "failed" once the test's own function is over, and undefined until then. A subtest's
   * `name` has the form "parent > child". The test must not run before `begun` has resolved.
   */
  begin(outcome, name = "") {
    const test = { outcome, name, scopes: new Map(), reports: new Map(), failures: [] };
    test.begun = Promise.all([...this.#clusters.keys()].map((cluster) => this.#beginScope(test, cluster, false)));
    this.#tests.add(test);
    return test;
  }

  /** `outcome` is "passed", "failed" or "skipped". Returns the error that fails the test, and the report to show. */
  async end(test, outcome) {
    if (!this.#tests.has(test) || test.isEnding) return {};
    test.isEnding = true;
    await this.#settle(test, outcome, [...this.#tests].every((other) => other.isEnding));
    this.#tests.delete(test);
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

  /** Ends a test's scopes and applications. The last test also gets what may belong to any test. */
  async #settle(test, given, isLast) {
    const outcome = () => (given === "passed" && test.failures.length > 0 ? "failed" : given);
    const scopes = [...test.scopes];
    for (const [cluster, known] of isLast ? this.#clusters : []) {
      if (known.overlap) scopes.push([cluster, known.overlap]);
      known.overlap = undefined;
    }
    const end = async (options) => {
      for (const [cluster, scope] of scopes) {
        const ended = await scope.end(outcome(), { keep_rules: true, ...options });
        test.failures.push(...shown(ended));
        if (ended.report) keepReport(test, cluster, ended.report);
      }
    };
    const supervisors = [...this.#clusters.values()].map((known) => known.supervisor);
    // A skipped test cannot fail, so it leaves a shared application's crash and the warnings to a later test, or to `stop()`.
    const takesShared = given !== "skipped" && (isLast || this.#isInnermost(test));
    for (const supervisor of takesShared ? supervisors : []) test.failures.push(...(await supervisor.takeCrashes()));
    for (const cluster of this.#clusters.keys()) await this.#reportWaits(test, cluster);
    await end({ keep_open: true }); // first, because an application may wait for a paused node
    // Even beside the last test, another one may still be ending, or may have begun meanwhile.
    const isOwn = ({ owner }) => owner === test || (isLast && owner && !this.#tests.has(owner));
    for (const supervisor of supervisors) {
      test.failures.push(...(await supervisor.endTest(isOwn)));
      if (isLast && supervisor.abandonWaits() && given === "passed") warn("klamm: a test has passed while a wait was still running: is an await missing?");
    }
    const before = outcome();
    await end();
    const warnings = takesShared ? takeWarnings() : [];
    if (outcome() === "passed") test.failures.push(...warnings);
    if (outcome() !== before) await end();
  }

  /** Returns whether all other running tests are parents of this one. */
  #isInnermost(test) {
    return [...this.#tests].every((other) => other === test || other.isEnding || test.name.startsWith(`${other.name} > `));
  }

  /** Beside a test that is not its parent, the running waits may belong to that one. */
  async #reportWaits(test, { controlUrl }) {
    if (test.outcome() !== "failed" || !this.#isInnermost(test) || test.reports.has(controlUrl)) return;
    await Promise.all([...this.#clusters.values()].map(({ supervisor }) => supervisor.reportWaits(controlUrl)));
  }

  async #addReport(test, cluster, timeout) {
    if (test.reports.has(cluster.controlUrl) || !test.scopes.has(cluster)) return;
    await this.#reportWaits(test, cluster);
    keepReport(test, cluster, await test.scopes.get(cluster).report(timeout));
  }
}

/** Gives a test the report of a cluster, unless it has that already. Several objects can be attached to one cluster. */
function keepReport(test, { controlUrl, bootstrapServers }, text) {
  if (!test.reports.has(controlUrl)) test.reports.set(controlUrl, text && `cluster ${bootstrapServers}\n${text}`);
}

/** Prints the warnings of a scope's end, and returns its failures. */
function shown({ failures, warnings }) {
  for (const text of warnings) warn(`klamm: ${text}`);
  return failures;
}

/** It is global, as runners load modules several times. */
function watcherOf(global = globalThis) {
  if (!global[KEY]) Object.defineProperty(global, KEY, { value: new Watcher() });
  return global[KEY];
}

module.exports = { watcherOf };
