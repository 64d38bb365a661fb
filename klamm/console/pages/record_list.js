// The state of a topic's record list: what a scan has found, and what has happened since.

import { followed, useStream } from "./api.js";
import { useEffect, useReducer, useState } from "./vendor/preact-htm.js";

export const ROWS_MAX = 10000;

export const idOf = (row) => `${row.partition}.${row.offset}`;

// `rows` and `held` also have marks for missing records, `{ gap: text }`. `held` has the new rows that are not shown
// yet, oldest first. `reading` counts the scans.
export const UNREAD = { rows: [], held: [], warnings: [], leftOut: [], unread: [], isReading: true, reading: 0 };

// Returns the list after an event of its stream, or after `release` or `stop` from the user.
export function after(list, { name, value, isNewest, isHeld, at }) {
  // The rows of an earlier scan stay until this one has some of its own, so that the page does not jump.
  const scanned = () => (list.isRenewing ? { ...UNREAD, progress: list.progress, reading: list.reading + 1 } : list);
  switch (name) {
    case "begin":
      return { ...list, isRenewing: true, isStopped: false };
    case "progress":
      return { ...list, progress: value, isReading: true, problem: "" };
    case "rows":
      return { ...scanned(), rows: [...scanned().rows, ...value] };
    case "done":
      return { ...scanned(), isReading: false, isComplete: value.complete, warnings: value.warnings || [], leftOut: value.incomplete || [] };
    case "warnings":
      return { ...list, warnings: [...list.warnings, ...value] };
    case "status":
      return { ...list, behind: value.behind, unread: value.incomplete };
    case "starts": {
      const isKept = (row) => row.gap || !(row.offset < value[row.partition]);
      // Unread older records may be gone too, but only another scan can tell.
      return list.rows.every(isKept) ? { ...list, held: list.held.filter(isKept) } : withoutDeleted(list, isKept, isNewest);
    }
    case "new": {
      if (!isNewest && !list.isComplete) return list; // they come after records that the list has not reached
      const added = [...value.gaps.map((gap) => ({ gap })), ...value.rows.map((row) => ({ ...row, arrivedAt: at }))];
      let held = [...list.held, ...added];
      if (held.length > ROWS_MAX) held = [{ gap: "Records left out, because too many arrived during the pause" }, ...held.slice(1 - ROWS_MAX)];
      return isHeld ? { ...list, held } : after({ ...list, held }, { name: "release", isNewest });
    }
    case "release": {
      const rows = isNewest ? [...list.held].reverse().concat(list.rows) : list.rows.concat(list.held);
      return { ...list, held: [], rows: rows.slice(0, ROWS_MAX), isComplete: list.isComplete && rows.length <= ROWS_MAX };
    }
    case "outdated":
      return { ...UNREAD, reading: list.reading + 1 };
    case "error":
      return { ...list, isReading: false, problem: value.error };
    case "stop":
      return { ...scanned(), isReading: false, isStopped: true };
    default:
      return list;
  }
}

function withoutDeleted(list, isKept, isNewest) {
  const rows = list.rows.filter(isKept);
  const hasRecords = rows.some((row) => !row.gap);
  return { ...list, rows, held: list.held.filter(isKept), needsScan: !hasRecords || (!isNewest && !list.isComplete) };
}

// Follows the records that `wanted` chooses. While `isHeld`, new ones wait in `held`.
export function useRecords(wanted, limit, isHeld) {
  const key = JSON.stringify(wanted);
  const isNewest = wanted.start === "newest";
  const [state, dispatch] = useReducer((before, event) => ({ ...after(before.key === event.key ? before : UNREAD, event), key: event.key }), UNREAD);
  const tell = (name, value) => dispatch({ key, name, value, isNewest, isHeld, at: Date.now() });
  const list = state.key === key ? state : UNREAD;
  const [round, setRound] = useState(0);
  const reload = () => {
    tell("outdated");
    setRound((before) => before + 1);
  };
  const path = followed("records/stream", { ...wanted, limit, follow: true });
  useStream(list.isStopped ? null : path, (name, value) => (name === "outdated" ? reload() : tell(name, value)), { round });
  useEffect(() => {
    if (list.needsScan) reload();
    else if (!isHeld && list.held.length) tell("release");
  }, [isHeld, list.needsScan]);
  const incomplete = list.leftOut.length ? list.leftOut : list.unread;
  return { ...list, incomplete, reload, stop: () => tell("stop"), release: () => tell("release") };
}
