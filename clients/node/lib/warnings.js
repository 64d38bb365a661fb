// Warnings go to standard error, which all test runners show.
"use strict";

function warn(text) {
  process.stderr.write(`${text}\n`);
}

module.exports = { warn };
