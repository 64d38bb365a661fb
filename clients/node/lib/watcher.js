// What the three test runners share: the reports for a failed test, and the check for rules that never applied.
"use strict";

const { performance } = require("node:perf_hooks"); // fake timers replace Date

const KEY = Symbol.for("klamm.watcher");

class Watcher {
  #clusters = new Set();
  #tests = new Set();
  /** The rules that have not been checked yet. */
  #rules = [];

  started(cluster) {
    this.#clusters.add(cluster);
  }

  added(cluster, id) {
    this.#rules.push({ cluster, id, isOfTest: this.#tests.size > 0 });
  }

  /** A running test can still fail, so it keeps the report. Returns the failures that no such test takes. */
  async stopping(cluster) {
    const tests = [...this.#tests];
    this.#clusters.delete(cluster);
    const failures = await this.#check((rule) => rule.cluster === cluster);
    for (const test of tests) test.reports.push(await report(cluster, test.since));
    if (tests.length !== 1 || !this.#tests.has(tests[0])) return failures;
    tests[0].failures.push(...failures);
    return [];
  }

  begin() {
    const test = { since: Math.floor(performance.timeOrigin + performance.now()) - 1, reports: [], failures: [] };
    this.#tests.add(test);
    return test;
  }

  /** `outcome` is "passed", "failed" or "skipped". Returns the error that fails the test, and the report to show. */
  async end(test, outcome) {
    if (!this.#tests.delete(test)) return {};
    // While other tests run, a rule can be theirs.
    if (this.#tests.size === 0) test.failures.push(...(await this.#check((rule) => rule.isOfTest)));
    const error = outcome === "passed" && test.failures.length > 0 ? new Error(test.failures.join("\n")) : undefined;
    if (!error && outcome !== "failed") return {};
    for (const cluster of [...this.#clusters]) test.reports.push(await report(cluster, test.since));
    const text = test.reports.filter(Boolean).join("\n\n");
    return { error, report: text && `what klamm saw\n${text}` };
  }

  async stopAll() {
    await Promise.allSettled([...this.#clusters].map((cluster) => cluster.stop()));
  }

  async #check(isDue) {
    const due = this.#rules.filter(isDue);
    this.#rules = this.#rules.filter((rule) => !isDue(rule));
    const failures = [];
    for (const { cluster, id } of due) {
      const rule = await cluster.control("wait", { fault: id, hits: 0 }).catch(() => undefined); // it has crashed
      if (!rule || rule.hits || rule.hitsBeforeReset || rule.isOptional) continue;
      failures.push(rule.text);
      await cluster.control("clear", { id }).catch(() => undefined); // or it would strike the next test
    }
    return failures;
  }
}

async function report(cluster, since) {
  const { text } = await cluster.control("report", { since }).catch((error) => ({ text: error.message }));
  return text && `cluster ${cluster.bootstrapServers}\n${text}`;
}

/** It is global, as runners load modules several times. */
function watcherOf(global = globalThis) {
  if (!global[KEY]) Object.defineProperty(global, KEY, { value: new Watcher() });
  return global[KEY];
}

module.exports = { watcherOf };
