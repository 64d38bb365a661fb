import { mock, test } from "node:test";
import { start } from "klamm";
import "klamm/node-test";
import cases from "./cases.js";

function fakeTimers() {
  mock.timers.enable();
  return () => mock.timers.reset();
}

test("is skipped", (t) => t.skip());
cases({ test, start, fakeTimers });
