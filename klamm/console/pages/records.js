// The records of a topic: newest first, from an offset or time, filtered on the server, live.

import { api, change, reasonOf, stream, url } from "./api.js";
import { Columns, columnsOf, columnsText, Field } from "./columns.js";
import { CopyRecords } from "./copy.js";
import { isUtc, number, plural } from "./format.js";
import { Check, CopyAs, Empty, Kind, Menu, Problem, Search, Select, Time } from "./parts.js";
import { FORMATS } from "./produce.js";
import { Detail } from "./record.js";
import { forRecords } from "./snippets.js";
import { Mark, useTransactions } from "./transactions.js";
import { html, useEffect, useMemo, useRef, useState } from "./vendor/preact-htm.js";

const SHOWN_MAX = 2000;
const STARTS = [
  ["newest", "newest first"],
  ["oldest", "oldest first"],
  ["offset", "from offset"],
  ["time", "from time"],
];
const DECODERS = [["auto", "auto"], ...FORMATS.filter(([format]) => format !== "null")];
const AGAIN_MS = 2000;

// Reads records until all or enough are found. With `follow` new ones are added, and the stream begins again if it is lost or its topic is recreated.
function useRecords(path, isFollowing) {
  const [state, setState] = useState({ rows: [], isReading: true });
  const [round, setRound] = useState(0);
  const abort = useRef(null);
  useEffect(() => {
    const current = (abort.current = new AbortController());
    let timer = 0;
    let isRefused = false;
    setState({ rows: [], isReading: true });
    const update = (changes) => current.signal.aborted || setState((before) => ({ ...before, ...changes(before) }));
    const events = {
      progress: (value) => update(() => ({ progress: value })),
      rows: (rows) => update((before) => ({ rows: [...before.rows, ...rows] })),
      done: ({ complete, warnings }) => update(() => ({ isReading: false, isComplete: complete, warnings })),
      warnings: (texts) => update((before) => ({ warnings: [...(before.warnings || []), ...texts] })),
      error: ({ error }) => ((isRefused = true), update(() => ({ problem: error }))),
      new: ({ rows, skipped }) =>
        update((before) => ({
          rows: [...rows.reverse().map((row) => ({ ...row, isNew: true })), ...before.rows].slice(0, SHOWN_MAX),
          skipped: (before.skipped || 0) + skipped,
        })),
    };
    stream(path, (name, value) => events[name] && events[name](value), current.signal)
      .catch((error) => update(() => ({ problem: reasonOf(error) })))
      .finally(() => {
        update(() => ({ isReading: false }));
        if (isFollowing && !isRefused && !current.signal.aborted) timer = setTimeout(() => setRound(round + 1), AGAIN_MS);
      });
    return () => (clearTimeout(timer), current.abort());
  }, [path, round]);
  const stop = () => {
    abort.current.abort();
    setState((before) => ({ ...before, isReading: false, isStopped: true }));
  };
  return [state, stop];
}

export function Records({ parameters, cluster }) {
  const { name, start = "newest", partitions, filter, live, record, key_decoder, value_decoder } = parameters;
  const limit = Number(parameters.limit) || 100;
  const isLive = Boolean(live) && start === "newest";
  const wanted = { topic: name, start, partitions, filter, limit: limit === 100 ? null : limit, key_decoder, value_decoder };
  const [state, stop] = useRecords(api("records/stream", { ...wanted, follow: isLive }), isLive);
  const set = (changes) => change("topic", parameters, { record: null, limit: null, ...changes });
  const columns = columnsOf(parameters.columns);
  const isApart = record && !state.rows.some((row) => idOf(row) === record) && (!state.isReading || filter);
  const [kind, position] = start.split(/:(.*)/s);
  return html`<div class="bar">
      <${Search} wide value=${filter} label="Filter" onChange=${(text) => set({ filter: text })}
        placeholder="Filter: words, key:42, value.total>100" />
      <${Select} label="Start" value=${kind} options=${STARTS}
        onChange=${(next) => set({ live: null, start: next === "newest" ? null : next === "offset" ? "offset:0" : next === "time" ? `time:${Date.now() - 3600000}` : next })} />
      <${Position} kind=${kind} value=${position} onChange=${(next) => set({ start: `${kind}:${next}` })} />
      <${Search} value=${partitions} label="Partitions" placeholder="all partitions" onChange=${(text) => set({ partitions: text })} />
      ${kind === "newest" && html`<${Check} value=${isLive} onChange=${(on) => set({ live: on ? 1 : null })}>live<//>`}
      <span class="grow"></span>
      <div class="actions">
        <${Columns} rows=${state.rows} columns=${columns} onChange=${(names) => change("topic", parameters, { columns: columnsText(names) })} />
        <button onClick=${() => change("topic", parameters, { copy: "view" })}>Send to…</button>
        <${Menu} title="Export">
          ${["csv", "jsonl"].map((format) => html`<a data-closes download
            href=${url(api("export", { ...wanted, limit: null, format, start: format === "jsonl" && start === "newest" ? "oldest" : start }))}>${format === "csv" ? "CSV" : "JSON Lines"}</a>`)}
        <//>
        <${CopyAs} items=${forRecords(cluster, wanted)} />
      </div>
    </div>
    ${parameters.copy && html`<${CopyRecords} parameters=${parameters} onClose=${() => change("topic", parameters, { copy: null })} />`}
    <${Progress} state=${state} stop=${stop} isFiltered=${Boolean(filter)} />
    <${Problem} text=${state.problem || state.warnings?.join(". ")} />
    ${isApart && html`<section class="apart">
      <header class="head">
        <h2>This record is not in the list below</h2>
        <button class="plain" aria-label="Close the record" onClick=${() => change("topic", parameters, { record: null })}>✕</button>
      </header>
      <${Detail} id=${record} parameters=${parameters} />
    </section>`}
    ${(state.rows.length > 0 || key_decoder || value_decoder) && html`<${Table} rows=${state.rows} columns=${columns} parameters=${parameters} />`}
    ${!state.rows.length && !state.isReading && !state.problem &&
    html`<${Empty}>${filter ? "No record matches the filter." : "There are no records here."}<//>`}
    ${!state.isReading && state.isComplete === false && html`<p class="pager">
      <button onClick=${() => change("topic", parameters, { limit: Math.min(limit * 4, 10000) })}>Show more</button>
    </p>`}`;
}

const idOf = (row) => `${row.partition}.${row.offset}`;

function Table({ rows, columns, parameters }) {
  const stateOf = useTransactions(rows);
  const heading = (title, name) => html`<th>${title} <${Select} label=${`Decoder of the ${title.toLowerCase()}`} options=${DECODERS}
    value=${parameters[name] || "auto"} onChange=${(next) => change("topic", parameters, { [name]: next === "auto" ? null : next })} /></th>`;
  const toggle = (event) => {
    const id = event.target.closest("tr").dataset.record;
    if (id && !String(getSelection())) change("topic", parameters, { record: id === parameters.record ? null : id });
  };
  return html`<div class="scroll"><table class="records">
    <thead><tr>
      <th>Time</th><th class="number">Partition</th><th class="number">Offset</th>${heading("Key", "key_decoder")}
      ${columns.map((name) => html`<th class="field" title=${name}>${name.replace(/^value\./, "")}</th>`)}
      ${heading("Value", "value_decoder")}
    </tr></thead>
    <tbody onClick=${toggle}>${rows.map((row) => html`<${Row} key=${idOf(row)} row=${row} state=${stateOf(row)}
      columns=${columns} openIn=${parameters.record === idOf(row) ? parameters : null} />`)}</tbody>
  </table></div>`;
}

// `openIn`: the parameters of the address if they name this record.
function Row({ row, state, columns, openIn }) {
  const id = idOf(row);
  const element = useRef(null);
  useEffect(() => {
    if (openIn && element.current.getBoundingClientRect().bottom > innerHeight) element.current.scrollIntoView();
  }, []);
  const line = useMemo(() => html`<tr ref=${element} data-record=${id} class=${`${openIn ? "open" : ""} ${row.isNew ? "new" : ""} ${state || ""}`}>
    <td><${Time} ms=${row.timestamp} /></td>
    <td class="number">${row.partition}</td>
    <td class="number"><${Mark} state=${state} /><button class="plain" aria-expanded=${Boolean(openIn)}>${number(row.offset)}</button></td>
    <td class="data"><${Part} part=${row.key} /></td>
    ${columns.map((column) => html`<${Field} row=${row} column=${column} />`)}
    <td class="data"><${Part} part=${row.value} />
      ${row.headers.length > 0 && html`<span class="headers">${row.headers.map(([key, value]) => html`<span><b>${key}</b> ${value ?? html`<i>null</i>`}</span>`)}</span>`}
    </td>
  </tr>`, [row, state, columns.join(), Boolean(openIn)]);
  return html`${line}
    ${openIn && html`<tr class="detail"><td colspan=${5 + columns.length}><${Detail} id=${id} parameters=${openIn} /></td></tr>`}`;
}

const LINE_CHARACTERS = 600;

export function Part({ part: { kind, text, problem } }) {
  if (kind === "null") return html`<span class="null">null</span>`;
  return html`${problem && html`<span class="tag mark bad" title=${problem}>not decoded</span>`}
    <${Kind} kind=${kind} />
    ${text ? html`<span class="shown">${text.slice(0, LINE_CHARACTERS)}</span>` : html`<span class="null">empty</span>`}`;
}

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
