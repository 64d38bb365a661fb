import { afterEach, test, vi } from "vitest";
import { start } from "klamm";
import "klamm/vitest";
import cases from "./cases.js";

function fakeTimers() {
  vi.useFakeTimers();
  return () => vi.useRealTimers();
}

test("is skipped", ({ skip }) => skip());
cases({ test, afterEach, start, fakeTimers });
