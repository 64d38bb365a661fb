// A globalSetup for Jest and Vitest. The cluster ends with the runner.
"use strict";

const { start } = require("klamm");

module.exports = async () => {
  process.env.KLAMM_CONTROL = (await start({ topics: ["orders"] })).controlUrl;
};
