// Marks the records that consumers with read_committed do not get.

import { api, get } from "./api.js";
import { html, useEffect, useRef, useState } from "./vendor/preact-htm.js";

const EVERY_MS = 1000;
const OFFSETS_MAX = 300;

export const MARKS = {
  aborted: ["aborted", "The transaction of this record was aborted. Consumers with read_committed skip it."],
  pending: [
    "open transaction",
    "The transaction of this record, or an earlier one in its partition, is open. Consumers with read_committed do not get it yet.",
  ],
};

export const Mark = ({ state }) =>
  MARKS[state] ? html`<span class=${`tag mark ${state}`} title=${MARKS[state][1]}>${MARKS[state][0]}</span>` : null;

// Returns a function for the present state of a row's transaction. Open ones are looked up until they end.
export function useTransactions(rows) {
  const outcomes = useRef(new WeakMap()).current;
  const [round, setRound] = useState(0);
  const stateOf = (row) => outcomes.get(row) || row.transaction;
  const pending = useRef([]);
  pending.current = rows.filter((row) => stateOf(row) === "pending");
  const hasPending = pending.current.length > 0;
  useEffect(() => {
    if (!hasPending) return undefined;
    const abort = new AbortController();
    const timer = setTimeout(async () => {
      for (const group of document.hidden ? [] : byPartition(pending.current)) {
        const asked = group.sort((one, other) => one.offset - other.offset).slice(0, OFFSETS_MAX);
        const { topic, partition } = asked[0];
        const path = api("transactions", { topic, partition, offsets: asked.map((row) => row.offset).join() });
        const ended = await get(path, abort.signal).catch(() => ({})); // the mark stays until the next round
        for (const [state, offsets] of Object.entries(ended)) {
          for (const row of asked) if (offsets.includes(row.offset)) outcomes.set(row, state);
        }
      }
      if (!abort.signal.aborted) setRound(round + 1);
    }, EVERY_MS);
    return () => {
      clearTimeout(timer);
      abort.abort();
    };
  }, [hasPending, round]);
  return stateOf;
}

function byPartition(rows) {
  const groups = new Map();
  for (const row of rows) {
    const key = `${row.partition} ${row.topic}`;
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key).push(row);
  }
  return groups.values();
}
