// Finds klamm: the program of KLAMM_EXECUTABLE, the archive of this platform's package, or the program on PATH.
"use strict";

const fs = require("node:fs");
const path = require("node:path");
const { version } = require("../package.json");
const { unpacked } = require("./archive.js");

/** The platforms of the archives, with the fields by which npm selects their packages. */
const PLATFORMS = {
  "linux-x86_64": { os: ["linux"], cpu: ["x64"], libc: ["glibc"] },
  "linux-arm64": { os: ["linux"], cpu: ["arm64"], libc: ["glibc"] },
  "macos-arm64": { os: ["darwin"], cpu: ["arm64"] },
  "windows-x86_64": { os: ["win32"], cpu: ["x64"] },
};
const IS_WINDOWS = process.platform === "win32";

let ofArchive;

/** Returns the program and its first arguments. */
function command() {
  const named = process.env.KLAMM_EXECUTABLE;
  if (named) {
    const program = path.basename(named) === named ? onPath(named) : named;
    if (!program || !isFile(program)) throw new Error(`KLAMM_EXECUTABLE names ${named}, but there is no such program`);
    return [program];
  }
  const platform = thisPlatform();
  if (platform && (ofArchive ??= fromPackage(platform))) return ofArchive;
  const program = onPath("klamm");
  if (program) return [program];
  const install = platform
    ? `install the package klamm-${platform}@${version}, an optional dependency of klamm`
    : "this platform has no archive, so install the Python package klamm";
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
  // Some package managers ignore the field libc.
  if (isFile("/proc/self/maps") && fs.readFileSync("/proc/self/maps", "latin1").includes("/ld-musl-")) return undefined;
  const fits = ({ os, cpu }) => os.includes(process.platform) && cpu.includes(process.arch);
  return Object.keys(PLATFORMS).find((name) => fits(PLATFORMS[name]));
}

function fromPackage(platform) {
  let folder;
  try {
    folder = path.dirname(require.resolve(`klamm-${platform}/package.json`));
  } catch {
    return undefined;
  }
  const archive = path.join(folder, `klamm-${version}-${platform}.zip`);
  if (!isFile(archive)) throw new Error(`${archive} is missing: install klamm-${platform}@${version}`);
  return [path.join(unpacked(archive), "python", IS_WINDOWS ? "python.exe" : "bin/python3"), "-m", "klamm"];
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
