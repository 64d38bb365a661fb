// Which klamm starts, how a start fails, and that no process stays.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { createRequire } from "node:module";
import os from "node:os";
import path from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { deflateRawSync, gzipSync } from "node:zlib";

const require = createRequire(import.meta.url);
const manifest = require("../package.json");
const platform = require("../lib/command.js").thisPlatform();
const source = path.dirname(require.resolve("../package.json"));
const root = `klamm-${manifest.version}-${platform}`;
const VERSION = `"version": "${manifest.version}"`;
const fake = (name) => `#!/bin/sh\necho '{${VERSION}}'\nread line\necho '{"id": 1, "error": "${name}"}'\n`;
const FILES = { "python/bin/python3": fake("the archive"), klamm: "", "lib/a b.txt": "text".repeat(999) };

/** A project with the package, and a tiny archive in the package of the platform. */
function project(t) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "klamm-test-"));
  t.after(() => fs.rmSync(folder, { recursive: true }));
  const at = (...names) => path.join(folder, ...names);
  const write = (name, content) => {
    fs.mkdirSync(path.dirname(at(name)), { recursive: true });
    fs.writeFileSync(at(name), content, { mode: 0o755 });
    return at(name);
  };
  for (const name of [...manifest.files, "package.json"]) {
    fs.cpSync(path.join(source, name), at("node_modules/klamm", name), { recursive: true });
  }
  let list = "";
  const entries = Object.entries(FILES).flatMap(([file, text]) => {
    const [name, data, head] = [`${root}/${file}`, deflateRawSync(text), Buffer.alloc(30)];
    head.writeUInt32LE(0x04034b50);
    head.writeUInt32LE(data.length, 18);
    head.writeUInt16LE(name.length, 26);
    list += `${text.length} ${gzipSync(text).subarray(-8).readUInt32LE().toString(16)} ${name}\n`;
    return [head, Buffer.from(name), data];
  });
  write(`node_modules/klamm-${platform}/package.json`, "{}");
  const archive = write(`node_modules/klamm-${platform}/${root}.zip`, Buffer.concat(entries));
  fs.writeFileSync(`${archive}.files`, list);
  const failure = async (variables, options = {}) => {
    const env = { PATH: at("bin"), KLAMM_CACHE: at("cache"), TMPDIR: folder, ...variables };
    const code = `require("klamm").start(${JSON.stringify(options)}).catch((error) => console.log(error.message))`;
    return (await promisify(execFile)(process.execPath, ["-e", code], { cwd: folder, env })).stdout;
  };
  const cached = (name = "") => at("cache/archives", fs.readdirSync(at("cache/archives"))[0], root, name);
  return { at, write, archive, failure, cached };
}

test("the variable comes first, then the archive, then PATH", async (t) => {
  const { at, write, failure } = project(t);
  write("bin/klamm", fake("PATH"));
  assert.match(await failure({ KLAMM_EXECUTABLE: write("own", fake("the variable")) }), /start: the variable/);
  assert.match(await failure({ KLAMM_EXECUTABLE: at("absent") }), /absent, but there is no such program/);
  assert.match(await failure(), /start: the archive/);
  fs.rmSync(at(`node_modules/klamm-${platform}`), { recursive: true });
  assert.match(await failure(), /start: PATH/);
  assert.match(await failure({ PATH: "" }), new RegExp(`found no klamm to start: install the package klamm-${platform}`));
});

test("a start that fails names the cause", async (t) => {
  const { write, failure } = project(t);
  const script = (text) => ({ KLAMM_EXECUTABLE: write("own", text) });
  for (const ownProcess of [false, true]) {
    assert.match(await failure(script("#!/bin/sh\nexit 2"), { ownProcess }), /own ended with status 2; it must be klamm/);
    assert.match(await failure(script("#!/bin/sh\necho usage; read a; read b"), { ownProcess }), /did not print the line/);
    assert.match(await failure(script("#!/bin/sh\nread a; read b"), { ownProcess, startTimeout: 50 }), /not ready after 50 ms/);
    assert.match(await failure(script("#!/absent\n"), { ownProcess }), /own cannot be run: /);
  }
  assert.match(await failure(process.env, { broker: 3 }), /klamm did not start: unknown key 'broker'/);
  assert.match(await failure(process.env, { settings: { "no.such": 1 } }), /klamm did not start: no\.such: unknown/);
  assert.match(await failure(process.env, { startTimout: 5 }), /unknown key 'startTimout'.* dataDir, .* startTimeout/);
});

test("a longer startTimeout allows a longer stop", async (t) => {
  const { write, failure } = project(t);
  const script = `#!/bin/sh
[ $2 ] && echo '{${VERSION}}'
read line
limit=$(echo "$line" | grep -o 'KLAMM_STOP_TIMEOUT_MS":"[0-9]*' | tr -dc 0-9)
echo '{${VERSION}, '"\\"id\\": 1, \\"error\\": \\"\${limit:-$KLAMM_STOP_TIMEOUT_MS} ms\\"}"`;
  const variables = { KLAMM_EXECUTABLE: write("own", script) };
  assert.match(await failure(variables), /start: 30000 ms/);
  for (const ownProcess of [false, true]) assert.match(await failure(variables, { startTimeout: 90_000.5, ownProcess }), /start: 90001 ms/);
});

test("processes share an empty cache, and repair a damaged one", async (t) => {
  const { failure, cached } = project(t);
  for (const text of await Promise.all([1, 2, 3, 4].map(() => failure()))) assert.match(text, /start: the archive/);
  const untouched = fs.statSync(cached("klamm")).ino;
  fs.truncateSync(cached("lib/a b.txt"), 7);
  fs.chmodSync(cached("python/bin/python3"), 0o644);
  assert.match(await failure(), /start: the archive/);
  for (const [name, text] of Object.entries(FILES)) assert.equal(fs.readFileSync(cached(name), "utf8"), text);
  assert.equal(fs.statSync(cached("klamm")).ino, untouched);
  assert.deepEqual(fs.readdirSync(cached("lib")), ["a b.txt"]);
});

test("in place of a cache that cannot be written it takes a private folder", async (t) => {
  const { at, write, failure } = project(t);
  write("cache", "a file");
  assert.match(await failure(), /start: the archive/);
  fs.chmodSync(at(`klamm-${os.userInfo().username}`), 0o777);
  assert.match(await failure(), /not a private folder of this user\): set KLAMM_CACHE/);
});

test("a damaged archive is refused", async (t) => {
  const { archive, failure } = project(t);
  fs.truncateSync(archive, 120);
  assert.match(await failure(), /\.zip is damaged at .*: install its package again/);
});

for (const isKilled of [false, true]) {
  test(`twenty clusters and an application end with a test that ${isKilled ? "is killed" : "forgets them"}`, { timeout: 200_000 }, async (t) => {
    const held = project(t).at("held");
    await promisify(execFile)("mkfifo", [held]);
    const stay = isKilled ? "setInterval(() => {}, 1000)" : "";
    const command = JSON.stringify(["sh", "-c", `exec 3>${held}; sleep 300 & echo started; wait`]);
    const code = `Promise.all(Array.from({ length: 20 }, () => require("klamm").start())).then(async ([cluster]) => {
      const application = await cluster.run(${command});
      while (!application.output) await require("node:timers/promises").setTimeout(5);
      ${stay}
    })`;
    const released = fs.promises.readFile(held); // this waits until the application's child has ended
    const child = spawn(process.execPath, ["-e", code], { cwd: source });
    child.stderr.resume();
    const closed = once(child, "close"); // klamm has the same standard error, so this waits for its end too
    await once(child.stdout, "data");
    if (isKilled) child.kill("SIGKILL");
    assert.deepEqual(await closed, isKilled ? [null, "SIGKILL"] : [0, null]);
    await released;
  });
}
