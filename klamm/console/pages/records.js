// The records of a topic: newest first, from an offset or time, filtered on the server, live.

import { api, change, stream } from "./api.js";
import { isUtc, number, plural } from "./format.js";
import { Check, CopyAs, Empty, Menu, Problem, Search, Select, Time } from "./parts.js";
import { Detail } from "./record.js";
import { forRecords } from "./snippets.js";
import { html, useEffect, useRef, useState } from "./vendor/preact-htm.js";

const SHOWN_MAX = 2000;
const STARTS = [
  ["newest", "newest first"],
  ["oldest", "oldest first"],
  ["offset", "from offset"],
  ["time", "from time"],
];

// Reads records until all or enough are found. With `follow` new ones are added.
function useRecords(path, isFollowing) {
  const [state, setState] = useState({ rows: [] });
  const abort = useRef(null);
  useEffect(() => {
    const current = (abort.current = new AbortController());
    setState({ rows: [], isReading: true });
    const update = (changes) => current.signal.aborted || setState((before) => ({ ...before, ...changes(before) }));
    const events = {
      progress: (value) => update(() => ({ progress: value })),
      rows: (rows) => update((before) => ({ rows: [...before.rows, ...rows] })),
      done: ({ complete }) => update(() => ({ isReading: false, isComplete: complete })),
      error: ({ error }) => update(() => ({ problem: error })),
      new: ({ rows, skipped }) =>
        update((before) => ({
          rows: [...rows.reverse().map((row) => ({ ...row, isNew: true })), ...before.rows].slice(0, SHOWN_MAX),
          skipped: (before.skipped || 0) + skipped,
        })),
    };
    stream(path, (name, value) => events[name] && events[name](value), current.signal)
      .catch((error) => update(() => ({ problem: error.message })))
      .finally(() => update(() => ({ isReading: false, isFollowing: false })));
    return () => current.abort();
  }, [path]);
  const stop = () => {
    abort.current.abort();
    setState((before) => ({ ...before, isReading: false, isStopped: true }));
  };
  return [{ ...state, isFollowing }, stop];
}

export function Records({ parameters, cluster }) {
  const { name, start = "newest", partitions, filter, live, record } = parameters;
  const limit = Number(parameters.limit) || 100;
  const isLive = Boolean(live) && start === "newest";
  const wanted = { topic: name, start, partitions, filter, limit: limit === 100 ? null : limit };
  const [state, stop] = useRecords(api("records/stream", { ...wanted, follow: isLive }), isLive);
  const set = (changes) => change("topic", parameters, { record: null, limit: null, ...changes });
  const open = (id) => change("topic", parameters, { record: id === record ? null : id });
  const [kind, position] = start.split(/:(.*)/s);
  return html`<div class="bar">
      <${Search} wide value=${filter} label="Filter" onChange=${(text) => set({ filter: text })}
        placeholder="Filter: words, key:42, value.customer.id=7, headers.trace:ab" />
      <${Select} label="Start" value=${kind} options=${STARTS}
        onChange=${(next) => set({ live: null, start: next === "newest" ? null : next === "offset" ? "offset:0" : next === "time" ? `time:${Date.now() - 3600000}` : next })} />
      <${Position} kind=${kind} value=${position} onChange=${(next) => set({ start: `${kind}:${next}` })} />
      <${Search} value=${partitions} placeholder="partitions" onChange=${(text) => set({ partitions: text })} />
      ${kind === "newest" && html`<${Check} value=${isLive} onChange=${(on) => set({ live: on ? 1 : null })}>live<//>`}
      <span class="grow"></span>
      <${Menu} title="Export">
        ${["csv", "jsonl"].map((format) => html`<a data-closes download
          href=${api("export", { ...wanted, limit: null, format })}>${format === "csv" ? "CSV" : "JSON Lines"}</a>`)}
      <//>
      <${CopyAs} items=${forRecords(cluster, wanted)} />
    </div>
    <${Progress} state=${state} stop=${stop} isFiltered=${Boolean(filter)} />
    <${Problem} text=${state.problem} />
    ${state.rows.length > 0 && html`<div class="scroll"><table class="records">
      <thead><tr>
        <th>Time</th><th class="number">Partition</th><th class="number">Offset</th><th>Key</th><th>Value</th>
      </tr></thead>
      <tbody>${state.rows.map((row) => html`<${Row} key=${`${row.partition}.${row.offset}`} row=${row}
        selected=${record} open=${open} topic=${parameters} />`)}</tbody>
    </table></div>`}
    ${!state.rows.length && !state.isReading && !state.problem &&
    html`<${Empty}>${filter ? "No record matches the filter." : "There are no records here."}<//>`}
    ${!state.isReading && state.isComplete === false && html`<p class="pager">
      <button onClick=${() => change("topic", parameters, { limit: Math.min(limit * 4, 10000) })}>Show more</button>
    </p>`}`;
}

function Row({ row, selected, open, topic }) {
  const id = `${row.partition}.${row.offset}`;
  const isOpen = selected === id;
  const toggle = (event) => !event.target.closest("a") && !String(getSelection()) && open(id);
  return html`<tr class=${`${isOpen ? "open" : ""} ${row.isNew ? "new" : ""}`} onClick=${toggle}>
      <td><${Time} ms=${row.timestamp} /></td>
      <td class="number">${row.partition}</td>
      <td class="number"><button class="plain" aria-expanded=${isOpen}>${number(row.offset)}</button></td>
      <td class="data"><${Part} part=${row.key} /></td>
      <td class="data"><${Part} part=${row.value} />
        ${row.transaction && html`<span class="tag bad">${row.transaction}</span>`}
        ${row.headers.length > 0 && html`<span class="headers">${row.headers.map(([key, value]) => html`<span><b>${key}</b> ${value}</span>`)}</span>`}
      </td>
    </tr>
    ${isOpen && html`<tr class="detail"><td colspan="5"><${Detail} row=${row} parameters=${topic} /></td></tr>`}`;
}

export const Part = ({ part }) =>
  part.kind === "null"
    ? html`<span class="null">null</span>`
    : html`<span class=${part.kind === "bytes" ? "bytes" : ""} title=${part.problem || null}>${part.text || html`<span class="null">empty</span>`}</span>`;

// What is being read, or what has been left out.
function Progress({ state, stop, isFiltered }) {
  const { isReading, progress, skipped, isStopped } = state;
  const isLong = isReading && progress && progress.done < progress.total;
  const share = progress && progress.total ? (100 * progress.done) / progress.total : 0;
  return html`<div class="progress">
    <i style=${{ width: isReading ? `${share}%` : 0 }}></i>
    ${isLong && isFiltered && html`<span>${number(progress.done)} of ${number(progress.total)} records searched</span>
      <button class="plain" onClick=${stop}>Stop</button>`}
    ${isStopped && progress && html`<span>stopped after ${plural(progress.done, "record")}</span>`}
    ${skipped > 0 && html`<span>${plural(skipped, "new record")} not shown: too many at once</span>`}
  </div>`;
}

// The offset or time to start from. Times are in the zone that the page shows.
function Position({ kind, value, onChange }) {
  if (kind === "offset") {
    return html`<input type="number" min="0" aria-label="Offset" value=${value}
      onChange=${(event) => onChange(event.currentTarget.value || "0")} />`;
  }
  if (kind !== "time") return null;
  const ms = /^\d+$/.test(value) ? Number(value) : Date.parse(value);
  const shift = isUtc() ? 0 : new Date(ms).getTimezoneOffset() * 60000;
  const shown = Number.isFinite(ms) ? new Date(ms - shift).toISOString().slice(0, 19) : "";
  const changed = (event) => {
    const next = Date.parse(event.currentTarget.value + (isUtc() ? "Z" : ""));
    if (Number.isFinite(next)) onChange(next);
  };
  return html`<input type="datetime-local" step="1" aria-label="Time" value=${shown} onChange=${changed} />`;
}
