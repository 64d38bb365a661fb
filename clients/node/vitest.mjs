// For Vitest: `setupFiles: ["klamm/vitest"]`, or `import "klamm/vitest"` in a file of tests.
// @ts-nocheck: this file is older than the type check.
import { afterAll, beforeEach } from "vitest";
import { prepare } from "./lib/command.js";
import { takeWarnings } from "./lib/warnings.js";
import { watcherOf } from "./lib/watcher.js";

prepare();

// Vitest's workers end without an exit event. By default, this hook runs after those of the test file.
afterAll(() => {
  watcherOf().warnOfUnchecked();
  for (const text of takeWarnings()) throw new Error(text);
});

beforeEach(async ({ task, onTestFinished }) => {
  const outcome = () => ({ pass: "passed", fail: "failed" })[task.result?.state];
  // A test with `repeats` begins with the outcome of its previous run, which does not mean that this run is over.
  const previous = outcome();
  const test = watcherOf().begin(() => (outcome() === previous ? undefined : outcome()));
  onTestFinished(async () => {
    const { error, report } = await watcherOf().end(test, outcome() ?? "skipped");
    if (report) console.error(report);
    if (error) throw error;
  });
  await test.begun;
});
