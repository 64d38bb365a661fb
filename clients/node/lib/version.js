// The package works only with the klamm of its own version.
"use strict";

const { version } = require("../package.json");

/**
 * Throws unless a program or cluster has reported the version of this package.
 * @param {string} subject
 * @param {string | undefined} reported
 */
function checkVersion(subject, reported) {
  if (reported === version) return;
  const fact = reported ? `has version ${reported}` : "does not report its version";
  const wayOut = "install that version, or change the package's version to match";
  throw new Error(`${subject} ${fact}, but this package needs klamm ${version}: ${wayOut}`);
}

module.exports = { checkVersion };
