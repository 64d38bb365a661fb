import { once } from "node:events";
import { afterEach, expect, test, vi } from "vitest";
import { start } from "klamm";
import "klamm/vitest";
import cases from "./cases.js";

function fakeTimers() {
  vi.useFakeTimers();
  return () => vi.useRealTimers();
}

test("is skipped", ({ skip }) => skip());
cases({ test, afterEach, start, fakeTimers });

let repeated;
test("passes, and a reset inside a repeated test does not stop its application", { repeats: 1 }, async () => {
  repeated ??= await start();
  const application = await repeated.run((signal) => once(signal, "abort"));
  await repeated.reset({ timeout: 60_000 });
  expect(application.isRunning).toBe(true);
});
