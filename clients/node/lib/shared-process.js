// The process of `klamm embed --shared`, which serves many clusters.
// Jest loads this package again for each test file. The objects here outlive those copies, so they use no timers and
// hand out only strings.
// @ts-nocheck: this file is older than the type check.
"use strict";

const vm = require("node:vm");
const { version } = require("../package.json");
const { parsed } = require("./wire.js");

const KEY = Symbol.for(`klamm.processes ${__dirname}`);

class SharedProcesses {
  #current;
  #key;

  /** Returns the process for a new cluster and an id for that cluster. The caller must release the process. */
  use(key, spawn) {
    const isNew = this.#key !== key || this.#current.isRetired;
    if (isNew) {
      this.#current?.retire();
      [this.#current, this.#key] = [new SharedProcess(spawn()), key];
    }
    return { shared: this.#current, id: this.#current.use(), isNew };
  }
}

class SharedProcess {
  /** The program's first line, which has its version. */
  greeting;
  isRetired = false;
  #child;
  /** Resolves to how the process has ended, such as "ended with status 2". */
  exited;
  #hasEnded = false;
  #lastId = 0;
  #users = 0;
  #waiting = new Map();

  constructor(child) {
    this.#child = child;
    this.exited = new Promise((resolve) => {
      child.on("error", (error) => resolve(`cannot be run: ${error.message}`));
      child.on("exit", (code, signal) => resolve(`ended with ${signal ?? `status ${code}`}`));
    });
    if (!child.pid) {
      this.#hasEnded = this.isRetired = true;
      return;
    }
    let rest = "";
    child.stdin.on("error", () => {}); // the output ends too
    child.stdout.on("error", () => {}).on("close", () => this.#end());
    child.stdout.setEncoding("utf8").on("data", (piece) => {
      const lines = (rest + piece).split("\n");
      rest = lines.pop();
      for (const line of lines) this.#receive(line);
    });
    for (const handle of [child, child.stdin, child.stdout]) handle.unref();
  }

  use() {
    this.#users += 1;
    return (this.#lastId += 1);
  }

  /** Ends a use of the process. With `isUnfit`, later clusters get a new process. */
  async release(isUnfit) {
    this.#users -= 1;
    if (isUnfit || this.isRetired) await this.retire();
  }

  /** Keeps new clusters away from the process, and ends it once it has none. */
  async retire() {
    this.isRetired = true;
    if (this.#users > 0 || !this.#child.pid) return;
    this.#child.ref();
    this.#child.kill("SIGKILL");
    this.#child.stdin.destroy(); // the program can be a launcher
    this.#child.stdout.destroy();
    await this.exited;
  }

  /** Resolves to the line with the response, or to undefined if the process has ended. */
  async call(id, fields) {
    if (this.#hasEnded) return undefined;
    this.#child.stdout.ref();
    this.send(id, fields);
    return new Promise((resolve) => this.#waiting.set(id, resolve));
  }

  /** Ends the wait for a response. Only such a wait keeps the test process alive. */
  settle(id, line) {
    this.#waiting.get(id)?.(line);
    this.#waiting.delete(id);
    if (this.#waiting.size === 0 && !this.#hasEnded) this.#child.stdout.unref();
  }

  send(id, fields) {
    this.#child.stdin.write(`{"id":${id},${fields}}\n`);
  }

  #receive(line) {
    const response = parsed(line);
    if (this.#hasEnded) return;
    if (this.greeting === undefined) {
      this.greeting = line;
      if (response?.version !== version) this.#end();
    } else if (response) this.settle(response.id, line);
    else this.#end();
  }

  #end() {
    this.#hasEnded = this.isRetired = true;
    for (const id of [...this.#waiting.keys()]) this.settle(id);
  }
}

/** Returns the one instance of this thread. It is on Node's own global object, not on that of a test's sandbox. */
function sharedProcesses() {
  const global = vm.runInThisContext("globalThis");
  if (!global[KEY]) Object.defineProperty(global, KEY, { value: new SharedProcesses() });
  return global[KEY];
}

module.exports = { sharedProcesses };
