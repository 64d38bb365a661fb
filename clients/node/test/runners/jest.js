/* global afterEach, jest, test */
"use strict";

const { start } = require("klamm");

function fakeTimers() {
  jest.useFakeTimers();
  return () => jest.useRealTimers();
}

test.skip("is skipped", () => {});
require("./cases.js")({ test, afterEach, start, fakeTimers });
