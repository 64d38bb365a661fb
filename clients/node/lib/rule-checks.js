// Finds the fault rules that never applied or whose control has failed, however they were added.
// @ts-nocheck: this file is older than the type check.
"use strict";

const { failExit, warn } = require("./warnings.js");

/** Marks the options of a report that klamm itself asks for, because the test does not see the hits in it. */
const IS_INTERNAL = Symbol.for("klamm.isInternal");

class RuleChecks {
  /** Each has `cluster` and `id`, and the flags `isOfTest`, `isByName`, `isInspected` and `hasPassed`. */
  #rules = [];
  #warnsAtExit = false;

  /** `isByName` says that the rule comes from `control`. */
  add(rule) {
    this.#rules.push(rule);
    if (!this.#warnsAtExit) for (const listener of [() => this.warnOfUnchecked(), failExit]) process.once("exit", listener);
    this.#warnsAtExit = true;
  }

  find(cluster, id) {
    return this.#rules.find((rule) => rule.cluster === cluster && rule.id === id);
  }

  /** Notes that the test has read a rule's hits. If the rule comes from `control`, the test may expect none. */
  inspected(cluster, id) {
    const rule = this.find(cluster, id);
    if (rule?.isByName) rule.isInspected = true;
  }

  /** Adds the rules that the controls of some rules have added. They are due together with those. */
  async adopt(isChosen) {
    for (const cluster of new Set(this.#rules.filter(isChosen).map((rule) => rule.cluster))) {
      const { faults = [] } = await cluster.control("report", { timeout: 0, [IS_INTERNAL]: true }).catch(() => ({})); // #check warns of that
      for (const { id, addedBy } of faults) {
        const parent = this.find(cluster, addedBy);
        if (parent && !this.find(cluster, id)) this.add({ cluster, id, isOfTest: parent.isOfTest });
      }
    }
  }

  /** Returns the failures of the rules that a test has added. */
  checkTest(removesAll) {
    return this.#check((rule) => rule.isOfTest, removesAll);
  }

  /** Removes the rest of a test's rules. Only a test that has passed may leave them for later tests. */
  async endTest(hasPassed) {
    if (!hasPassed) await this.checkTest(true);
    for (const rule of this.#rules) if (rule.hasPassed) rule.isOfTest = false;
  }

  /** Returns the failures of a cluster's rules. It removes all, because an attached cluster has other users. */
  close(cluster) {
    return this.#check((rule) => rule.cluster === cluster, true);
  }

  /** Only `stop()` checks the rules that were added outside a test, such as those of a global setup. */
  warnOfUnchecked() {
    for (const { bootstrapServers } of new Set(this.#rules.filter((rule) => !rule.hasPassed).map((rule) => rule.cluster))) {
      warn(`klamm: the fault rules of the cluster ${bootstrapServers} have not been checked: call its stop() after the tests`);
    }
  }

  /** Returns the texts of the due rules that fail. It removes those, and with `removesAll` the others too. */
  async #check(isDue, removesAll) {
    await this.adopt(isDue);
    const due = this.#rules.filter(isDue);
    this.#rules = this.#rules.filter((rule) => !isDue(rule));
    const failures = [];
    for (const rule of due) {
      try {
        const { failure, hits, hitsBeforeReset, isOptional, text } = await rule.cluster.control("wait", { fault: rule.id, hits: 0 });
        const isMissed = !(hits || hitsBeforeReset || isOptional);
        if (isMissed && rule.isInspected) warn(`klamm: ${text}. If that is intended, make the rule optional`);
        else if (isMissed || failure) failures.push(text);
        if (isMissed || failure || removesAll) await rule.cluster.control("clear", { id: rule.id });
        else this.#rules.push({ ...rule, hasPassed: true });
      } catch (error) {
        warn(`klamm: cannot check whether fault ${rule.id} has applied: ${error.message}`); // the test may have killed the cluster
      }
    }
    return failures;
  }
}

module.exports = { IS_INTERNAL, RuleChecks };
