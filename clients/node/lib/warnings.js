// Warnings go to standard error, which all test runners show.
// @ts-nocheck: this file is older than the type check.
"use strict";

function warn(text) {
  process.stderr.write(`${text}\n`);
}

module.exports = { warn };
