// Warnings go to standard error, which all test runners show.
// @ts-nocheck: this file is older than the type check.
"use strict";

function warn(text) {
  process.stderr.write(`${text}\n`);
}

/**
 * Prints the failure of a disposal, and throws it again. `await using` merges it with the block's own error, so a test
 * that expects any rejection would pass.
 */
function warnAndThrow(error) {
  warn(`klamm: a check has failed, even if the test passes: ${error?.message ?? error}`);
  throw error;
}

module.exports = { warn, warnAndThrow };
