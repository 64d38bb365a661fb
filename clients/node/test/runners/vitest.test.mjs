import { test, vi } from "vitest";
import { start } from "klamm";
import "klamm/vitest";
import cases from "./cases.js";

function fakeTimers() {
  vi.useFakeTimers();
  return () => vi.useRealTimers();
}

test("is skipped", ({ skip }) => skip());
cases({ test, start, fakeTimers });
