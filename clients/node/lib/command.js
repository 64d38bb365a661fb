// Finds klamm: the program of KLAMM_EXECUTABLE, this platform's archive, or the program on PATH.
// @ts-nocheck: this file is older than the type check.
"use strict";

const fs = require("node:fs");
const path = require("node:path");
const { version } = require("../package.json");
const { cacheFolder, markAsUsed, unpacked } = require("./archive.js");

/** The platforms of the archives, with the fields by which npm selects their packages. */
const PLATFORMS = {
  "linux-x86_64": { os: ["linux"], cpu: ["x64"], libc: ["glibc"] },
  "linux-arm64": { os: ["linux"], cpu: ["arm64"], libc: ["glibc"] },
  "macos-x86_64": { os: ["darwin"], cpu: ["x64"] },
  "macos-arm64": { os: ["darwin"], cpu: ["arm64"] },
  "windows-x86_64": { os: ["win32"], cpu: ["x64"] },
};
const IS_WINDOWS = process.platform === "win32";

/** The top directory of the unpacked archive. */
let top;

/** Returns the program and its first arguments. */
function command() {
  const named = process.env.KLAMM_EXECUTABLE;
  if (named) {
    const program = path.basename(named) === named ? onPath(named) : named;
    if (!program || !isFile(program)) throw new Error(`KLAMM_EXECUTABLE names ${named}, but there is no such program`);
    return [program];
  }
  const platform = thisPlatform();
  const python = platform && pythonOfArchive(platform);
  if (python) return [python, "-m", "klamm"];
  const program = onPath("klamm");
  if (program) return [program];
  const install = platform
    ? `install the package klamm-${platform}@${version} if you have it, or run tools/install.py of a checkout of klamm`
    : `there is no archive for ${process.platform}-${process.arch}${hasMusl() ? " with musl" : ""}, so install klamm with pipx`;
  throw new Error(`found no klamm to start: ${install}, or put the program klamm on PATH or into KLAMM_EXECUTABLE`);
}

/** Unpacks the archive before the first test, so that this does not count against its timeout. */
function prepare() {
  try {
    command();
  } catch {
    // start() reports it, if a test calls that.
  }
}

function thisPlatform() {
  if (hasMusl()) return undefined; // some package managers ignore the field libc
  const fits = ({ os, cpu }) => os.includes(process.platform) && cpu.includes(process.arch);
  return Object.keys(PLATFORMS).find((name) => fits(PLATFORMS[name]));
}

function hasMusl() {
  return isFile("/proc/self/maps") && fs.readFileSync("/proc/self/maps", "latin1").includes("/ld-musl-");
}

function pythonOfArchive(platform) {
  const python = () => path.join(top, "python", IS_WINDOWS ? "python.exe" : "bin/python3");
  if (top) markAsUsed(top);
  if (top && isFile(python())) return python();
  const archive = archiveOf(platform);
  top = archive && unpacked(archive);
  return top && python();
}

/** Returns the archive in the platform's package, or else the one that tools/install.py has put into the cache. */
function archiveOf(platform) {
  const name = `klamm-${version}-${platform}.zip`;
  let archive;
  try {
    archive = path.join(path.dirname(require.resolve(`klamm-${platform}/package.json`)), name);
  } catch {
    return [path.join(cacheFolder(), "installed", name)].find(isFile);
  }
  if (!isFile(archive)) throw new Error(`${archive} is missing: install klamm-${platform}@${version}`);
  return archive;
}

function onPath(name) {
  const names = IS_WINDOWS && !path.extname(name) ? [`${name}.exe`, `${name}.cmd`] : [name];
  const folders = (process.env.PATH ?? "").split(path.delimiter).filter(Boolean);
  return folders.flatMap((folder) => names.map((each) => path.resolve(folder, each))).find(isFile);
}

function isFile(file) {
  return fs.existsSync(file) && fs.statSync(file).isFile();
}

module.exports = { PLATFORMS, command, prepare, thisPlatform };
