// Waits for the records that a test's predicate accepts. The predicate runs in the test, so this polls the cluster.
// @ts-nocheck: this file is older than the type check.
"use strict";

const { inspect } = require("node:util");
const { ControlError } = require("./control-port.js");
const { now, sleep, timeoutMs } = require("./time.js");
const { warn } = require("./warnings.js");
const { wellFormed } = require("./wire.js");

const POLL_MS = 20;

/** Runs `records` with a function as `where`. It ends early if `signal` is aborted. */
async function matchingRecords(cluster, topic, { where, count, timeout, ...reading }, signal) {
  const [wanted, limitMs] = [count ?? 1, timeoutMs(timeout)];
  if (!Number.isInteger(wanted) || wanted < 0) throw new TypeError(`count must be a whole number from 0, not ${count}`);
  const deadline = now() + limitMs;
  const verdicts = new Map();
  const checksAbsence = wanted === 0 || undefined;
  for (;;) {
    const began = now();
    let missing;
    const records = await cluster.records(topic, { ...reading, checksAbsence, timeout: limitMs }).catch((error) => {
      if (error.status !== 404 || wanted === 0) throw error;
      missing = error.message; // the application may still create the topic
      return [];
    });
    const matching = [];
    for (const record of records) {
      const id = `${record.partition} ${record.offset} ${record.timestamp}`;
      if (!verdicts.has(id)) verdicts.set(id, verdict(await where(record)));
      if (verdicts.get(id)) matching.push(record);
    }
    if (checksAbsence && matching.length > 0) {
      await cluster.control("recheck", { topic, hasMatched: true }); // the call was no check for absence after all
    }
    if (matching.length >= wanted) return matching;
    if (now() >= deadline) {
      const reason = missing ?? shortage(topic, matching.length, wanted, records);
      const message = wellFormed(`records timed out after ${limitMs / 1000} s: ${reason}`);
      const { ended } = await cluster.note(message, { topic }); // the applications that have ended
      throw new ControlError(ended ? `${message}; note that ${ended}` : message, 408, { topic, records: matching.length });
    }
    // Reading a large topic again and again must leave the application time to run.
    await sleep(Math.max(Math.min(Math.max(POLL_MS, now() - began), deadline - now()), 0));
    signal.throwIfAborted();
  }
}

/** A function gets only a warning. It has no owner, so a missing call looks the same as the lookup of a handler. */
function verdict(result) {
  if (typeof result === "function") {
    warn(`klamm: where has returned the function ${result.name}, which is always true: call it, or return a boolean`);
  }
  return Boolean(result);
}

function shortage(topic, count, wanted, records) {
  const shown = (data, length) => inspect(Buffer.isBuffer(data) ? String(data) : data, { breakLength: Infinity }).slice(0, length);
  const last = records.at(-1);
  const example = last ? `; the last one has the key ${shown(last.key, 80)} and the value ${shown(last.value, 200)}` : "";
  return `topic ${topic} has ${count} of ${wanted} matching records, among ${records.length} committed records${example}`;
}

module.exports = { matchingRecords };
