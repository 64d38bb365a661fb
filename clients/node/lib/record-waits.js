// Waits for the records that a test's predicate accepts. The predicate runs in the test, on pages of new records.
"use strict";

const { warn } = require("./warnings.js");

/**
 * @template {{ partition: number }} R
 * @param {(page: { count: number, cursor: number, matched: number }) => Promise<{ records: R[], cursor: number, isFirst: boolean }>} read
 * @param {(record: R) => unknown} accepts
 * @param {number} count
 */
async function matchingRecords(read, accepts, count) {
  if (!Number.isInteger(count) || count < 0) throw new TypeError(`count must be a whole number from 0, not ${count}`);
  /** @type {R[]} */
  let matching = [];
  let cursor = 0;
  do {
    const page = await read({ count, cursor, matched: matching.length });
    if (page.isFirst) matching = [];
    for (const record of page.records) if (verdict(await accepts(record))) matching.push(record);
    cursor = page.cursor;
  } while (matching.length < count);
  return matching.sort((one, other) => one.partition - other.partition);
}

/**
 * A function gets only a warning. It has no owner, so a missing call looks the same as the lookup of a handler.
 * @param {unknown} result
 */
function verdict(result) {
  if (typeof result === "function") {
    warn(`klamm: where has returned the function ${result.name}, which is always true: call it, or return a boolean`);
  }
  return Boolean(result);
}

module.exports = { matchingRecords };
