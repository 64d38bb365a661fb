// A scope is a test, or the calls outside tests. The cluster knows what the calls through it have caused and checked.
"use strict";

const { ControlError, post } = require("./control-port.js");
const { warn } = require("./warnings.js");

/** The timeout in seconds for the end of a test that has not passed, which starts its stopped nodes. */
const START_S = 120;

class Scope {
  /**
   * @param {string} url
   * @param {Scope | undefined} parent
   * @param {"test" | "run"} kind
   * @param {boolean} fromStartup whether it owns the cluster's startup, with the rules given then
   */
  constructor(url, parent, kind, fromStartup = false) {
    this.url = url;
    /** What all scopes of a cluster object share. @type {{ hasRules: boolean, isGone: boolean }} */
    this.cluster = parent?.cluster ?? { hasRules: false, isGone: false };
    /** It is undefined once it could not begin or end. @type {Promise<number | undefined>} */
    this.id = Promise.resolve(parent?.id)
      .then((scope) => post(url, "begin_scope", { scope, kind, from_startup: fromStartup }))
      .then(({ result }) => result.scope, (error) => this.#lose(error));
  }

  /**
   * Gives up a scope that cannot begin or end. The test may have killed the cluster on purpose, so silence only gets a
   * warning if there were rules.
   * @param {Error} error
   * @returns {undefined}
   */
  #lose(error) {
    if (error instanceof ControlError || this.cluster.hasRules) warn(`klamm: cannot check the end of a test: ${error.message}`);
    this.cluster.hasRules = false;
    this.id = Promise.resolve(undefined);
  }

  /**
   * Ends the scope, and never rejects. A later call handles a failure that has only turned up then.
   * @param {"passed" | "failed" | "skipped"} outcome
   * @param {{ keep_rules?: boolean, keep_open?: boolean }} options
   * @returns {Promise<{ failures: string[], warnings: string[], report: string }>}
   */
  async end(outcome, options = {}) {
    const scope = await this.id;
    if (scope === undefined || this.cluster.isGone) return { failures: [], warnings: [], report: "" };
    try {
      const { result } = await post(this.url, "end_scope", { scope, outcome, ...options, timeout: outcome === "passed" ? 10 : START_S });
      /** @type {(stops: boolean) => string[]} */
      const texts = (stops) => result.findings.filter((/** @type {any} */ each) => each.stops === stops).map((/** @type {any} */ each) => each.text);
      return { failures: texts(true), warnings: texts(false), report: result.report };
    } catch (error) {
      this.#lose(/** @type {Error} */ (error));
      return { failures: [], warnings: [], report: /** @type {Error} */ (error).message };
    }
  }

  /** @param {number} [timeout] 0 gives the cheap report */
  async report(timeout) {
    return post(this.url, "report_scope", { scope: await this.id, timeout }).then(({ result }) => result.text, (error) => error.message);
  }
}

module.exports = { Scope };
