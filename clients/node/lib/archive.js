// Unpacks an archive into the cache, which the package for Java shares. There is no lock: each file appears by a rename.
//
// `archives/DIGEST/` has an archive's files, and `archives/DIGEST.files` lists them. Each use touches that list.
// Archive.java has the same logic.
// @ts-nocheck: this file is older than the type check.
"use strict";

const { execFileSync } = require("node:child_process");
const { createHash, randomUUID } = require("node:crypto");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const zlib = require("node:zlib");

const IS_WINDOWS = process.platform === "win32";
const PROGRAM = /^[^/]+\/(klamm|python\/bin\/python3)$/;
const PYTHON = /^[^/]+\/python\/(bin\/python3|python\.exe)$/;
const UNUSED_MS = 7 * 24 * 3600 * 1000;

class DamagedArchive extends Error {}

function cacheFolder() {
  return process.env.KLAMM_CACHE || path.join(os.homedir(), ".cache", "klamm");
}

/** Returns the folder that has the files of the archive, and removes archives that nobody uses any more. */
function unpacked(archive) {
  const list = fs.readFileSync(`${archive}.files`);
  const unpackIn = (cache) => {
    const folder = path.resolve(cache, "archives", digestOf(list));
    const top = path.join(folder, path.basename(archive, ".zip"));
    markAsUsed(top); // before the check, so that no other process removes a file after it
    complete(folder, filesIn(list), archive);
    ifPossible(() => {
      if (!isIntact(`${folder}.files`, { size: list.length })) write(`${folder}.files`, { size: list.length }, list);
      removeUnused(path.dirname(folder), fs.statSync(`${folder}.files`).mtimeMs - UNUSED_MS);
    });
    return top;
  };
  try {
    return unpackIn(cacheFolder());
  } catch (first) {
    if (first instanceof DamagedArchive) throw first;
    try {
      return unpackIn(privateFolder());
    } catch (second) {
      if (second instanceof DamagedArchive) throw second;
      const advice = "set KLAMM_CACHE to a writable directory from which programs can run";
      throw new Error(`cannot unpack klamm (${first.message}; ${second.message}): ${advice}`, { cause: second });
    }
  }
}

/** Touches the list of an unpacked archive. A write uses the file system's clock, which tests cannot fake. */
function markAsUsed(top) {
  const list = `${path.dirname(top)}.files`;
  ifPossible(() => fs.writeFileSync(list, fs.readFileSync(list).subarray(0, 1), { flag: "r+" }));
}

function digestOf(list) {
  return createHash("sha256").update(list).digest("hex").slice(0, 16);
}

/** Programs come first, so that a file system that cannot run them is noticed at once. */
function filesIn(list) {
  const files = [...list.toString().matchAll(/^(\d+) (\w+) (.+)$/gm)].map(([, size, crc, name]) => ({
    name,
    size: Number(size),
    crc: parseInt(crc, 16),
    isProgram: !IS_WINDOWS && PROGRAM.test(name),
  }));
  return files.sort((one, other) => other.isProgram - one.isProgram);
}

function complete(folder, files, archive) {
  let read;
  for (const file of files) {
    const target = path.join(folder, file.name);
    if (isIntact(target, file)) continue;
    write(target, file, (read ??= reader(archive))(file));
    if (!isIntact(target, file)) throw new Error(`${target} cannot be run: its file system may be mounted noexec`);
  }
}

function write(target, file, content) {
  const temporary = `${target}.${randomUUID()}.tmp`;
  fs.mkdirSync(path.dirname(target), { recursive: true });
  try {
    fs.writeFileSync(temporary, content, { mode: file.isProgram ? 0o755 : 0o644, flag: "wx" });
    if (!isIntact(target, file)) fs.renameSync(temporary, target);
  } catch (error) {
    if (!isIntact(target, file)) throw error; // Windows cannot replace a file that another process uses
  } finally {
    fs.rmSync(temporary, { force: true });
  }
}

function isIntact(target, { size, isProgram }) {
  if (fs.statSync(target, { throwIfNoEntry: false })?.size !== size) return false;
  return !isProgram || ifPossible(() => fs.accessSync(target, fs.constants.X_OK));
}

function removeUnused(archives, beforeMs) {
  for (const name of fs.readdirSync(archives).filter((each) => /^[0-9a-f]{16}\.files$/.test(each))) {
    ifPossible(() => removeIfUnused(path.join(archives, path.basename(name, ".files")), beforeMs));
  }
}

/** Removes only the listed files and their empty directories. The list goes last, so that another process can resume. */
function removeIfUnused(folder, beforeMs) {
  const isOld = () => fs.statSync(`${folder}.files`).mtimeMs < beforeMs;
  if (!isOld()) return;
  const list = fs.readFileSync(`${folder}.files`);
  if (digestOf(list) !== path.basename(folder)) return;
  const real = path.join(fs.realpathSync(path.dirname(folder)), path.basename(folder));
  const names = filesIn(list).map(({ name }) => name);
  const pythons = names.filter((name) => PYTHON.test(name));
  if (pythons.some((name) => isRunning(path.join(folder, name)))) return;
  // Python goes first: a process that has unpacked this archive earlier checks only that file.
  for (const file of [...pythons, ...names].map((name) => path.join(real, name))) {
    if (!isOld()) return;
    let parent = path.dirname(file);
    if (!file.startsWith(real + path.sep) || (fs.existsSync(parent) && fs.realpathSync(parent) !== parent)) continue;
    fs.rmSync(file, { force: true });
    while (parent.startsWith(real) && ifPossible(() => fs.rmdirSync(parent))) parent = path.dirname(parent);
  }
  fs.rmSync(`${folder}.files`);
}

/** Linux and Windows refuse to open a running program for writing, even if it runs in another container. */
function isRunning(program) {
  if (!fs.existsSync(program)) return false;
  if (process.platform !== "darwin") return !ifPossible(() => fs.closeSync(fs.openSync(program, "r+")));
  return execFileSync("/bin/ps", ["-A", "-ww", "-o", "args="], { maxBuffer: 1 << 28 }).includes(program);
}

/** Returns whether the action succeeded. */
function ifPossible(action) {
  try {
    action();
    return true;
  } catch {
    return false;
  }
}

/** Programs are run from it, so no other user may have prepared it. */
function privateFolder() {
  let user;
  try {
    user = os.userInfo().username;
  } catch {
    user = process.getuid(); // a container's user can lack a name
  }
  const folder = path.join(os.tmpdir(), `klamm-${String(user).replace(/[^ -~]+/g, "_")}`);
  fs.mkdirSync(folder, { recursive: true, mode: 0o700 });
  const stats = fs.lstatSync(folder);
  if (!stats.isDirectory() || (!IS_WINDOWS && (stats.uid !== process.getuid() || stats.mode & 0o077))) {
    throw new Error(`${folder} is not a private folder of this user`);
  }
  return folder;
}

/** Returns a function from a file of the list to its content. The entries are deflated, and have their sizes in front. */
function reader(archive) {
  const zip = fs.readFileSync(archive);
  const entries = new Map();
  for (let at = 0; at + 30 <= zip.length && zip.readUInt32LE(at) === 0x04034b50; ) {
    const nameEnd = at + 30 + zip.readUInt16LE(at + 26);
    const start = nameEnd + zip.readUInt16LE(at + 28);
    const end = start + zip.readUInt32LE(at + 18);
    entries.set(zip.toString("utf8", at + 30, nameEnd), zip.subarray(start, end));
    at = end;
  }
  return ({ name, size, crc }) => {
    let cause;
    try {
      const content = zlib.inflateRawSync(entries.get(name));
      if (content.length === size && (!zlib.crc32 || zlib.crc32(content) === crc)) return content; // since Node 20.15
    } catch (error) {
      cause = error;
    }
    throw new DamagedArchive(`${archive} is damaged at ${name}: install its package again`, { cause });
  };
}

module.exports = { cacheFolder, markAsUsed, unpacked };
