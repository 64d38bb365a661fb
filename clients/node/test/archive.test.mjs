// Where archives are unpacked, and when they are removed.
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { createRequire } from "node:module";
import os from "node:os";
import path from "node:path";
import { test } from "node:test";
import { deflateRawSync, gzipSync } from "node:zlib";

const require = createRequire(import.meta.url);
const { unpacked } = require("../lib/archive.js");

/** Uses an empty cache, and returns a function that writes a tiny archive. */
function archives(t) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "klamm-test-"));
  t.after(() => fs.rmSync(folder, { recursive: true }));
  process.env.KLAMM_CACHE = path.join(folder, "cache");
  return (top, python = Buffer.from("python")) => {
    let list = "";
    const entries = Object.entries({ "lib/a": Buffer.from("text"), "python/bin/python3": python }).flatMap(([file, content]) => {
      const [name, data, head] = [`${top}/${file}`, deflateRawSync(content), Buffer.alloc(30)];
      head.writeUInt32LE(0x04034b50);
      head.writeUInt32LE(data.length, 18);
      head.writeUInt16LE(name.length, 26);
      list += `${content.length} ${gzipSync(content).subarray(-8).readUInt32LE().toString(16)} ${name}\n`;
      return [head, Buffer.from(name), data];
    });
    const archive = path.join(folder, `${top}.zip`);
    fs.writeFileSync(archive, Buffer.concat(entries));
    fs.writeFileSync(`${archive}.files`, list);
    return archive;
  };
}

const listOf = (top) => `${path.dirname(top)}.files`;
const age = (days, ...tops) => tops.forEach((top) => fs.utimesSync(listOf(top), 0, Date.now() / 1000 - days * 86400));
const has = (top, name = "lib/a") => fs.existsSync(path.join(top, name));

test("only archives that were not used for a week are removed, whatever the faked time", (t) => {
  const archive = archives(t);
  const [old, recent, again] = ["old", "recent", "again"].map((name) => unpacked(archive(name)));
  age(8, old, again);
  age(6, recent);
  t.mock.timers.enable({ apis: ["Date"], now: 9e12 });
  unpacked(archive("again"));
  unpacked(archive("new"));
  assert.deepEqual([has(old, ".."), fs.existsSync(listOf(old)), has(recent), has(again)], [false, false, true, true]);
});

test("what klamm has not made stays", (t) => {
  const archive = archives(t);
  const [added, edited, linked] = ["added", "edited", "linked"].map((name) => unpacked(archive(name)));
  fs.writeFileSync(path.join(added, "lib/notes"), "mine");
  fs.writeFileSync(listOf(edited), "4 0 edited/lib/a\n");
  const elsewhere = path.join(process.env.KLAMM_CACHE, "elsewhere");
  fs.renameSync(path.join(linked, "lib"), elsewhere);
  fs.symlinkSync(elsewhere, path.join(linked, "lib"));
  age(8, added, edited, linked);
  unpacked(archive("new"));
  assert.deepEqual([has(added), has(added, "lib/notes"), has(edited), has(elsewhere, "a")], [false, true, true, true]);
});

test("an archive stays while its Python runs", async (t) => {
  const archive = archives(t);
  const top = unpacked(archive("running", fs.readFileSync("/bin/sh")));
  const child = spawn(path.join(top, "python/bin/python3"));
  t.after(() => child.kill());
  await once(child, "spawn");
  age(8, top);
  unpacked(archive("new"));
  assert.ok(has(top));
  child.stdin.end();
  await once(child, "close");
  unpacked(archive("new"));
  assert.ok(!has(top));
});

test("a cache that is mounted noexec is avoided or explained", { skip: process.platform !== "linux" }, (t) => {
  const archive = archives(t)("k");
  const [cache, folder] = [process.env.KLAMM_CACHE, path.dirname(archive)];
  fs.mkdirSync(cache);
  const code = `console.log(require(${JSON.stringify(require.resolve("../lib/archive.js"))}).unpacked(process.argv[1]))`;
  const script = 'mount -t tmpfs -o noexec none "$KLAMM_CACHE" && exec "$@"';
  const command = ["--mount", "--map-root-user", "sh", "-c", script, "-", process.execPath, "-e", code, archive];
  const run = (TMPDIR) => spawnSync("unshare", command, { env: { ...process.env, TMPDIR }, encoding: "utf8" });
  assert.ok(run(folder).stdout.startsWith(path.join(folder, "klamm-")));
  assert.match(run(cache).stderr, /mounted noexec\): set KLAMM_CACHE/);
});
