// For Jest: `testEnvironment: "klamm/jest"`.
// @ts-nocheck: this file is older than the type check.
"use strict";

const { TestEnvironment } = require("jest-environment-node");
const { prepare } = require("./lib/command.js");
const { shareWarnings, takeWarnings } = require("./lib/warnings.js");
const { watcherOf } = require("./lib/watcher.js");

module.exports = class KlammEnvironment extends TestEnvironment {
  #running = new Map();
  /** The tests whose own function has passed. */
  #passed = new Set();

  async setup() {
    await super.setup();
    watcherOf(this.global);
    shareWarnings(this.global);
    prepare();
  }

  async handleTestEvent({ name, test }, state) {
    if (name === "run_finish") {
      const errors = await watcherOf(this.global).stopAll();
      state.unhandledErrors.push(...errors, ...takeWarnings().map((text) => new Error(text)));
    }
    if (name === "test_start") {
      this.#passed.delete(test); // it may be a retry
      const outcome = () => (test.errors.length > 0 ? "failed" : this.#passed.has(test) ? "passed" : undefined);
      this.#running.set(test, watcherOf(this.global).begin(outcome));
      await this.#running.get(test).begun;
    }
    if (name === "test_fn_success") this.#passed.add(test);
    if (!["test_done", "test_skip", "test_todo"].includes(name)) return;
    const outcome = name !== "test_done" ? "skipped" : test.errors.length > 0 ? "failed" : "passed";
    const { error, report } = await watcherOf(this.global).end(this.#running.get(test), outcome);
    for (const text of [error?.message, report]) {
      if (text) test.errors.push(Object.assign(new Error(text), { stack: text }));
    }
  }

  /** A worker of Jest goes on with other files, even if this one has failed to load. */
  async teardown() {
    await watcherOf(this.global).stopAll();
    takeWarnings(); // they must not fail the next file
    await super.teardown();
  }
};
