"use strict";

const { execFileSync } = require("node:child_process");

/** Returns the process that serves a running cluster. In a shared process, that is the parent of the nodes' stand-in. */
module.exports = ({ nodes: [{ pid }] }) => {
  const parent = Number(execFileSync("ps", ["-o", "ppid=", "-p", pid]));
  return parent === process.pid ? pid : parent;
};
