// Undoes the pauses, isolations and expired certificates that a test has caused.
"use strict";

const { warn } = require("./warnings.js");
const { toJson } = require("./wire.js");

/** @typedef {{ name: string, args: Record<string, unknown> }} Call */
/** @typedef {{ control(name: string, args: Record<string, unknown>): Promise<unknown> }} Controls */
/** @typedef {{ cluster: Controls, undo: Call, isOfTest: boolean }} Failure */

const UNDO_ACTIONS = new Map([["pause", "resume"], ["isolate", "rejoin"]]);
/** Matches the control of a rule that may cause a failure. */
const FAILING_CONTROL = /\b(pause|isolate|rotate_certificates)\b/;

/**
 * Returns the control that undoes a control's failure, or undefined if it causes none.
 * @param {Call} call
 * @returns {Call | undefined}
 */
function undoOf({ name, args }) {
  const action = UNDO_ACTIONS.get(String(args.do));
  if (name === "node" && action) return { name, args: { id: args.id, do: action } };
  if (name === "rotate_certificates" && String(args.expired) === "true") return { name, args: {} };
  if (name === "fault" && FAILING_CONTROL.test(toJson(args.control ?? ""))) return { name: "recover", args: {} };
  return undefined;
}

class Failures {
  /** @type {Failure[]} */
  #failures = [];

  /**
   * Remembers the failure that a control has caused, if any.
   * @param {Controls} cluster
   * @param {Call} call
   * @param {boolean} isOfTest
   */
  track(cluster, call, isOfTest) {
    const undo = undoOf(call);
    if (undo) this.#failures.push({ cluster, undo, isOfTest });
  }

  /**
   * Undoes the failures that are due, newest first.
   * @param {(failure: Failure) => boolean} isDue
   */
  async undo(isDue) {
    const due = this.#failures.filter(isDue).reverse();
    this.#failures = this.#failures.filter((failure) => !isDue(failure));
    for (const { cluster, undo } of due) {
      await cluster.control(undo.name, undo.args).catch((error) => {
        // A conflict means that the test has ended the failure itself, for example by killing the node.
        if (error.status !== 409) warn(`klamm: cannot undo a pause, an isolation or an expired certificate: ${error.message}`);
      });
    }
  }
}

module.exports = { Failures };
