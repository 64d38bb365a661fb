// Warnings go to standard error, which all test runners show. With KLAMM_FAIL_ON_WARNINGS, they also fail their test.
// @ts-nocheck: this file is older than the type check.
"use strict";

const KEY = Symbol.for("klamm.warnings");

/** Prints a warning about the installation, which fails no test. */
function print(text) {
  process.stderr.write(`${text}\n`);
}

/** Prints a warning about a test. It is kept rather than thrown, because `assert.rejects` could catch it here. */
function warn(text) {
  print(text);
  if (!failsOnWarnings()) return;
  const store = storeOf();
  store.texts.add(text);
  // Without a runner's integration, no test's end takes the warning.
  if (!store.watchesExit) process.once("exit", failExit);
  store.watchesExit = true;
}

/** Makes an exiting process fail for the warnings that nothing has taken. */
function failExit() {
  for (const text of takeWarnings()) {
    print(text);
    process.exitCode ||= 1;
  }
}

/** Returns the failure that the warnings since the last call cause, as a list with at most one text. */
function takeWarnings() {
  const { texts } = storeOf();
  const failures = texts.size > 0 ? [["klamm has warned, and warnings are set to fail tests:", ...texts].join("\n")] : [];
  texts.clear();
  return failures;
}

/** Reads the option, and throws if its value is invalid. */
function failsOnWarnings() {
  const given = `${(storeOf().process ?? process).env.KLAMM_FAIL_ON_WARNINGS ?? ""}`;
  const value = given.trim().toLowerCase();
  if (!["1", "true", "0", "false", ""].includes(value)) throw new Error(`KLAMM_FAIL_ON_WARNINGS must be 1, true, 0 or false, not '${given}'`);
  return value === "1" || value === "true";
}

/** It is global, as runners load modules several times. */
function storeOf() {
  if (!globalThis[KEY]) Object.defineProperty(globalThis, KEY, { value: { texts: new Set() } });
  return globalThis[KEY];
}

/** Shares the warnings with Jest's sandbox, which has its own globals and its own copy of the variables. */
function shareWarnings(sandbox) {
  Object.defineProperty(sandbox, KEY, { value: Object.assign(storeOf(), { process: sandbox.process, watchesExit: true }) });
}

/**
 * Prints the failure of a disposal, and throws it again. `await using` merges it with the block's own error, so a test
 * that expects any rejection would pass.
 */
function warnAndThrow(error) {
  warn(`klamm: a check has failed, even if the test passes: ${error?.message ?? error}`);
  throw error;
}

module.exports = { failExit, failsOnWarnings, print, shareWarnings, takeWarnings, warn, warnAndThrow };
