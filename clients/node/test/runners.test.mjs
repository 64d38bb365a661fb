// Each runner shows the report of a failed test, and fails a test whose rule never applied or whose application crashed.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

const jest = { testEnvironment: "./jest.js", testMatch: ["**/runners/jest.js"], testTimeout: 240_000, transform: {} };
const RUNNERS = {
  "node:test": [["--test-reporter=tap", "test/runners/node.mjs"], /# pass 4\n# fail 4\n/],
  "node:test with a suite": [["--test-reporter=tap", "test/runners/node.mjs", "suite"], /# pass 4\n# fail 4\n/],
  Jest: [["node_modules/jest/bin/jest.js", "--config", JSON.stringify(jest)], /4 failed, 1 skipped, 4 passed/],
  Vitest: [["node_modules/vitest/vitest.mjs", "run", "--dir=test/runners", "--testTimeout=240000"], /4 failed \| 5 passed/],
};

function failingRun(args) {
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined, FORCE_COLOR: undefined, NO_COLOR: "1" };
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd: new URL("..", import.meta.url), env, timeout: 300_000 });
  const output = `${stdout}${stderr}`;
  assert.equal(status, 1, output);
  return output;
}

for (const [name, [args, counts]] of Object.entries(RUNNERS)) {
  test(name, () => {
    const output = failingRun(args);
    assert.match(output, counts);
    assert.equal(output.match(/what klamm saw/g)?.length, 4, output);
    assert.match(output, /deleted: 1 record in 1 partition/);
    assert.match(output, /the application unseen has failed: Error: on purpose/);
    assert.match(output, /fault rules:[\s#]+fault 1 \(own\) never applied/);
    assert.match(output, /fault rules:[\s#]+fault 2 \(unused\) never applied/);
    assert.doesNotMatch(output, /earlier/);
  });
}

const shared = { ...jest, testMatch: ["**/global-setup/*.spec.js"], globalSetup: "./test/global-setup/setup.js" };
const WITH_GLOBAL_SETUP = {
  Jest: ["node_modules/jest/bin/jest.js", "--runInBand", "--detectOpenHandles", "--config", JSON.stringify(shared)],
  Vitest: ["node_modules/vitest/vitest.mjs", "run", "--config=test/global-setup/vitest.config.mjs"],
};

for (const [name, args] of Object.entries(WITH_GLOBAL_SETUP)) {
  test(`${name} with a cluster from globalSetup`, () => {
    const output = failingRun(args);
    assert.match(output, /4 failed(,| \|) 2 passed/);
    for (const file of ["one", "two"]) {
      assert.match(output, new RegExp(`${file}: 1 record in 1 partition`));
      assert.match(output, new RegExp(`timed out after 0.1 s: topic ${file} has 1 of 2`));
      assert.match(output, new RegExp(`fault \\d \\(${file}\\) never applied`));
    }
    assert.doesNotMatch(output, /open handle/);
    // Jest gives each file its own modules, and Vitest its own process.
    assert.equal(new Set(output.match(/own cluster in \d+/g)).size, name === "Jest" ? 1 : 2, output);
  });
}

test("a subtest of node:test that times out reports its running wait", () => {
  assert.match(failingRun(["--test-reporter=tap", "test/runners/subtest.mjs"]), /topic late has 0 of 1/);
});
