// Undoes the pauses, isolations, expired certificates, outages and stopped nodes that a test has caused.
"use strict";

const { post } = require("./control-port.js");
const { warn } = require("./warnings.js");
const { toJson } = require("./wire.js");

/** @typedef {{ name: string, args: Record<string, unknown> }} Call */
/** @typedef {{ control(name: string, args: Record<string, unknown>): Promise<unknown> }} Controls */
/** @typedef {{ name: string, suite: string }} Test */
/**
 * @typedef {object} Effect
 * @property {Call} undo
 * @property {string[]} endedBy The controls that end it, and the actions for its node.
 * @property {string} [text] Its name, if a test may not expect a reset to end it.
 * @property {boolean} [outlastsPassedTest]
 */
/**
 * A failure from outside a test has no `test`. It gets the `suite` of the next test.
 * @typedef {Effect & { cluster: Controls, test?: Test, suite?: string }} Failure
 */

/** Matches the control of a rule that may cause a failure. */
const FAILING_CONTROL = /\b(pause|isolate|rotate_certificates)\b/;
const START_S = 120;
const RECOVERIES = ["recover", "reset", "restore"];
/** These also end a node's process, and with it a pause or an isolation. */
const ENDS_OF_HOLDS = [...RECOVERIES, "outage", "kill", "stop", "restart", "relocate"];

/**
 * Returns the failure that a control causes, if it causes one.
 * @param {Call} call
 * @returns {Effect | undefined}
 */
function effectOf({ name, args }) {
  const ofNode = (/** @type {string} */ action) => ({ name, args: { id: args.id, do: action } });
  switch (name === "node" ? args.do : name) {
    case "pause":
      return { undo: ofNode("resume"), endedBy: [...ENDS_OF_HOLDS, "resume"], text: `the pause of node ${args.id}` };
    case "isolate":
      return { undo: ofNode("rejoin"), endedBy: [...ENDS_OF_HOLDS, "rejoin"], text: `the isolation of node ${args.id}` };
    case "kill":
    case "stop":
      return { undo: ofNode("start"), endedBy: ["end_outage", "start", "restart"], outlastsPassedTest: true };
    case "outage":
      return { undo: { name: "end_outage", args: {} }, endedBy: ["end_outage", "reset", "restore"], text: "the outage", outlastsPassedTest: true };
    case "rotate_certificates":
      if (String(args.expired) !== "true") return undefined;
      return { undo: { name, args: {} }, endedBy: [...RECOVERIES, name], text: "the expired certificate" };
    case "fault":
      return FAILING_CONTROL.test(toJson(args.control ?? "")) ? { undo: { name: "recover", args: {} }, endedBy: [] } : undefined;
    default:
      return undefined;
  }
}

class Failures {
  /** @type {Failure[]} */
  #failures = [];

  /**
   * Remembers the failure that a control has caused, if any.
   * @param {Controls} cluster
   * @param {Call} call
   * @param {Test | undefined} test
   */
  track(cluster, call, test) {
    const effect = effectOf(call);
    if (effect) this.#failures.push({ ...effect, cluster, test });
  }

  /**
   * Forgets the failures that a control has ended.
   * @param {Controls} cluster
   * @param {Call} call
   */
  succeeded(cluster, { name, args }) {
    this.take(({ cluster: own, undo, endedBy }) => {
      const isOfNode = name === "node" && String(undo.args.id) === String(args.id);
      return own === cluster && endedBy.includes(isOfNode ? String(args.do) : name);
    });
  }

  /**
   * Forgets the failures of a cluster that has stopped. If it is only detached, a test that fails still ends its outage.
   * @param {Controls & { controlUrl: string }} cluster
   * @param {boolean} isAttached
   */
  stopped(cluster, isAttached) {
    const left = this.take((failure) => failure.cluster === cluster).filter((failure) => isAttached && failure.test);
    /** @type {Controls} */
    const detached = { control: (name, args) => post(cluster.controlUrl, name, { ...args, timeout: START_S }) };
    this.#failures.push(...left.map((failure) => ({ ...failure, cluster: detached })));
  }

  /** @param {Test} test */
  began(test) {
    for (const failure of this.#failures) failure.suite ??= test.suite;
  }

  /**
   * Warns of the failures of wider scopes that a test's reset ends. It may well end those that another suite has left.
   * @param {Controls} cluster
   * @param {Test} test
   */
  warnOfReset(cluster, test) {
    for (const { cluster: own, text, test: owner, suite = "" } of this.#failures) {
      const isWider = owner ? test.name.startsWith(`${owner.name} > `) : test.suite.startsWith(suite);
      if (own !== cluster || !text || !isWider) continue;
      warn(`klamm: a reset or restore ends ${text}, which was set up outside this test, so the tests go on without it: cause the failure after each reset`);
    }
  }

  /**
   * Returns the failures that are due, and forgets them.
   * @param {(failure: Failure) => boolean} isDue
   */
  take(isDue) {
    const due = this.#failures.filter(isDue);
    this.#failures = this.#failures.filter((failure) => !isDue(failure));
    return due;
  }

  /**
   * Undoes the failures that are due, newest first.
   * @param {(failure: Failure) => boolean} isDue
   */
  async undo(isDue) {
    for (const { cluster, undo } of this.take(isDue).reverse()) {
      await cluster.control(undo.name, undo.args).catch((error) => {
        // A conflict means that something else has ended the failure, for example a rule's control.
        if (error.status !== 409) warn(`klamm: cannot undo a failure that the test has caused: ${error.message}`);
      });
    }
  }
}

module.exports = { Failures };
