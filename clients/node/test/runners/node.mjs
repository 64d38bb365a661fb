import { afterEach, describe, mock, test } from "node:test";
import { start } from "klamm";
import "klamm/node-test";
import cases from "./cases.js";

function fakeTimers() {
  mock.timers.enable();
  return () => mock.timers.reset();
}

test("is skipped", (t) => t.skip());
const declare = () => cases({ test, afterEach, start, fakeTimers });
// The after-each hooks of a suite run before klamm's, and those of the file after it.
if (process.argv.includes("suite")) describe("cases", declare);
else declare();
