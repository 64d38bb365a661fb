// Repeats a test's checks for absence at its end. The cluster remembers the checks, and this module their topics.
"use strict";

const { post } = require("./control-port.js");
const { resolvesWithin } = require("./time.js");
const { warn } = require("./warnings.js");

const TIMEOUT_S = 3;

class AbsenceChecks {
  /** @type {Map<{ controlUrl: string }, Set<unknown>>} */
  #topics = new Map();

  /**
   * Notes a control that has succeeded.
   * @param {{ controlUrl: string }} cluster
   * @param {{ name: string, args: Record<string, unknown> }} call
   * @param {{ length?: number }} result
   */
  track(cluster, { name, args }, result) {
    if (name === "restore") this.#topics.delete(cluster); // it repeats the checks itself, and drops them
    const isMaximum = name === "wait" && (args.max_records ?? null) !== null;
    const isAbsence = name === "records" && (result.length === 0 || args.checks_absence);
    if (isMaximum || isAbsence) this.#topics.set(cluster, (this.#topics.get(cluster) ?? new Set()).add(args.topic));
  }

  /**
   * Repeats a cluster's checks. It never rejects, and gives up if the cluster has an outage or has stopped.
   * @param {{ controlUrl: string }} cluster
   * @param {boolean} hasPassed False only makes the cluster forget them, so that a later test gets no warning for them.
   */
  async end(cluster, hasPassed) {
    const topics = this.#topics.get(cluster) ?? [];
    this.#topics.delete(cluster);
    for (const topic of topics) {
      const controller = new AbortController();
      const args = { topic, forgets: !hasPassed, timeout: TIMEOUT_S };
      const response = post(cluster.controlUrl, "recheck", args, controller.signal).catch(() => {});
      // A process that is frozen cannot time out.
      if (!(await resolvesWithin(response, 2 * TIMEOUT_S * 1000))) controller.abort();
      const { warnings } = (await response) ?? {};
      if (!warnings) return;
      if (hasPassed) for (const text of warnings) warn(`klamm: ${text}`);
    }
  }
}

module.exports = { AbsenceChecks };
