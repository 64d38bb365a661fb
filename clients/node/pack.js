#!/usr/bin/env node
// Usage: pack.js [ARCHIVES [INTO]]. Writes the tarballs of klamm, and of klamm-PLATFORM for each archive in ARCHIVES.
// Both folders are dist/ by default.
"use strict";

const { execFileSync } = require("node:child_process");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const { PLATFORMS } = require("./lib/command.js");
const manifest = require("./package.json");

const ROOT = path.join(__dirname, "..", "..");
const archives = path.resolve(process.argv[2] ?? path.join(ROOT, "dist"));
const into = path.resolve(process.argv[3] ?? archives);
const { version } = manifest;
const archiveOf = (platform) => path.join(archives, `klamm-${version}-${platform}.zip`);

function pack(fields, files, readme) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "klamm-pack-"));
  try {
    for (const file of files) fs.cpSync(file, path.join(folder, path.basename(file)), { recursive: true });
    if (readme) fs.writeFileSync(path.join(folder, "README.md"), readme);
    fs.writeFileSync(path.join(folder, "package.json"), `${JSON.stringify(fields, null, 2)}\n`);
    const options = { cwd: folder, encoding: "utf8", shell: process.platform === "win32" };
    const tarball = execFileSync("npm", ["pack", "--loglevel=error"], options).trim();
    fs.copyFileSync(path.join(folder, tarball), path.join(into, tarball));
    console.log(`built ${tarball}`);
  } finally {
    fs.rmSync(folder, { recursive: true });
  }
}

const built = Object.keys(PLATFORMS).filter((platform) => fs.existsSync(archiveOf(platform)));
if (built.length === 0) {
  console.error(`${archives} has no archive of klamm ${version}: run "make archives" first`);
  process.exit(1);
}
fs.mkdirSync(into, { recursive: true });
for (const platform of built) {
  const description = `klamm and its Python for ${platform}; the package klamm unpacks and starts it`;
  const fields = { name: `klamm-${platform}`, version, description, license: "SEE LICENSE IN README.md" };
  const readme = `${description}.\n\nThe archive has the licences of all its parts in its folder licenses/.\n`;
  const files = [archiveOf(platform), `${archiveOf(platform)}.files`];
  pack({ ...fields, ...PLATFORMS[platform], preferUnplugged: true }, files, readme);
}
// Only the tarball depends on the platforms' packages, so that a checkout can be installed before they exist.
const optionalDependencies = Object.fromEntries(Object.keys(PLATFORMS).map((name) => [`klamm-${name}`, version]));
const own = [...manifest.files, "README.md"].map((name) => path.join(__dirname, name));
pack({ ...manifest, devDependencies: undefined, optionalDependencies }, [...own, path.join(ROOT, "LICENSE")]);
