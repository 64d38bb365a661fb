// Unpacks an archive into the cache, which the package for Java shares. There is no lock: each file appears by a rename.
"use strict";

const { createHash, randomUUID } = require("node:crypto");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const zlib = require("node:zlib");

const IS_WINDOWS = process.platform === "win32";
const PROGRAM = /^[^/]+\/(klamm|python\/bin\/python3)$/;

class DamagedArchive extends Error {}

/** Returns the folder that has the files of the archive. */
function unpacked(archive) {
  const list = fs.readFileSync(`${archive}.files`);
  const files = [...list.toString().matchAll(/^(\d+) (\w+) (.+)$/gm)].map(([, size, crc, name]) => ({
    name,
    size: Number(size),
    crc: parseInt(crc, 16),
    isProgram: !IS_WINDOWS && PROGRAM.test(name),
  }));
  const digest = createHash("sha256").update(list).digest("hex").slice(0, 16);
  const unpackIn = (cache) => {
    const folder = path.resolve(cache, "archives", digest);
    complete(folder, files, archive);
    return path.join(folder, path.basename(archive, ".zip"));
  };
  try {
    return unpackIn(process.env.KLAMM_CACHE || path.join(os.homedir(), ".cache", "klamm"));
  } catch (first) {
    if (first instanceof DamagedArchive) throw first;
    try {
      return unpackIn(privateFolder());
    } catch (second) {
      if (second instanceof DamagedArchive) throw second;
      const causes = `${first.message}; ${second.message}`;
      throw new Error(`cannot unpack klamm (${causes}): set KLAMM_CACHE to a writable folder`, { cause: second });
    }
  }
}

function complete(folder, files, archive) {
  let read;
  for (const file of files) {
    const target = path.join(folder, file.name);
    if (isIntact(target, file)) continue;
    const content = (read ??= reader(archive))(file);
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
}

function isIntact(target, { size, isProgram }) {
  const stats = fs.statSync(target, { throwIfNoEntry: false });
  return stats?.size === size && (!isProgram || (stats.mode & 0o100) !== 0);
}

/** Programs are run from it, so no other user may have prepared it. */
function privateFolder() {
  let user;
  try {
    user = os.userInfo().username;
  } catch {
    user = process.getuid(); // a container's user can lack a name
  }
  const folder = path.join(os.tmpdir(), `klamm-${user}`);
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

module.exports = { unpacked };
