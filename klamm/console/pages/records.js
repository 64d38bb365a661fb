// The records of a topic: newest first, from an offset or time, filtered on the server, live.

import { api, change, request, url } from "./api.js";
import { Columns, columnsOf, columnsText, Field } from "./columns.js";
import { CopyRecords } from "./copy.js";
import { inputTime, number, parseInputTime, plural, zone } from "./format.js";
import { Act, Outcome, useForm } from "./forms.js";
import { shownText } from "./json.js";
import { Check, CopyAs, Empty, Kind, Menu, offsetOf, Pager, Problem, Search, Select, Time, usePointing, Warnings } from "./parts.js";
import { FORMATS } from "./produce.js";
import { Detail } from "./record.js";
import { idOf, ROWS_MAX, useRecords } from "./record_list.js";
import { forRecords } from "./snippets.js";
import { Mark, useTransactions } from "./transactions.js";
import { Component, html, useEffect, useRef } from "./vendor/preact-htm.js";

const STEP = 100;
const STARTS = [
  ["newest", "newest first"],
  ["oldest", "oldest first"],
  ["offset", "from offset"],
  ["time", "from time"],
];
const DECODERS = [["auto", "auto"], ...FORMATS.filter(([format]) => format !== "null")];
const HOUR_MS = 3600000;
// A row flashes when it arrives, and not when a later turn of the page shows it.
const NEW_MS = 1000;

// Changes which records the list has.
const choose = (changes) => change({ record: null, limit: null, offset: null, ...changes });

export function Records({ parameters, cluster }) {
  const { name, start = "newest", partitions, filter, record, key_decoder, value_decoder } = parameters;
  const limit = Math.min(Number(parameters.limit) || STEP, ROWS_MAX);
  const offset = offsetOf(parameters);
  const isLive = parameters.live !== "0";
  const wanted = { topic: name, start, partitions, filter, key_decoder, value_decoder };
  const [isPointing, pointing] = usePointing();
  // New rows would move what the user is looking at.
  const list = useRecords(wanted, limit, !isLive || (start === "newest" && Boolean(record || offset || isPointing)));
  const { rows, isReading, isComplete } = list;
  const hasMore = isReading ? offset > 0 : !isComplete && rows.length < ROWS_MAX && !list.isStopped && !list.problem;
  const turn = (next) => {
    const isLoaded = isComplete || next + STEP <= rows.length;
    change({ offset: next || null, record: null, ...(!isLoaded && { limit: Math.min(next * 10, ROWS_MAX) }) });
  };
  const pager = html`<${Pager} offset=${offset} total=${rows.length} step=${STEP} hasMore=${hasMore} onChange=${turn} />`;
  const shown = rows.slice(offset, offset + STEP);
  const columns = columnsOf(parameters.columns);
  const isApart = record && !shown.some((row) => idOf(row) === record) && (!isReading || filter);
  return html`<div class="bar">
      <${Search} wide value=${filter} label="Filter" onChange=${(text) => choose({ filter: text })}
        placeholder="Filter: words, key:42, value.total>100" />
      <${Start} start=${start} />
      <${Search} value=${partitions} label="Partitions" placeholder="all partitions" onChange=${(text) => choose({ partitions: text })} />
      <${Check} value=${isLive} onChange=${(on) => change({ live: on ? null : 0 })}>live<//>
      <span class="grow"></span>
      <div class="actions">
        <${Columns} rows=${shown.filter((row) => !row.gap)} columns=${columns} onChange=${(names) => change({ columns: columnsText(names) })} />
        <button onClick=${() => change({ copy: "view" })}>Send to…</button>
        <${Menu} title="Export"><${Export} wanted=${wanted} columns=${parameters.columns} /><//>
        <${CopyAs} items=${forRecords(cluster, { ...wanted, limit: limit === STEP ? null : limit })} />
      </div>
    </div>
    ${parameters.copy && html`<${CopyRecords} parameters=${parameters} onClose=${() => change({ copy: null })} />`}
    <${Problem} text=${list.problem} />
    <${Warnings} title="Incomplete" texts=${list.incomplete} /><${Warnings} texts=${list.warnings} />
    <div class="listing"><${Summary} list=${list} isFiltered=${Boolean(filter)} isNewest=${start === "newest"} />${pager}</div>
    ${isApart && html`<section class="apart">
      <header class="head">
        <h2>This record is not in the list below</h2>
        <button class="plain" aria-label="Close the record" onClick=${() => change({ record: null })}>✕</button>
      </header>
      <${Detail} key=${list.reading} id=${record} parameters=${parameters} />
    </section>`}
    ${(shown.length > 0 || key_decoder || value_decoder) && html`<${Table} list=${list} rows=${shown} columns=${columns} parameters=${parameters} pointing=${pointing} />`}
    ${!rows.length && isComplete && !list.held.length && !list.behind && !list.problem && !list.incomplete.length &&
    html`<${Empty}>${filter ? "No record matches the filter." : "There are no records here."}<//>`}
    ${rows.length >= ROWS_MAX && offset + STEP >= ROWS_MAX && html`<p class="notice">A list has at most ${number(ROWS_MAX)} records.
      To see others, filter them, start at another offset or time, or export them.</p>`}
    ${shown.length > 20 && pager}`;
}

function Start({ start }) {
  const [kind, position] = start.split(/:(.*)/s);
  const firsts = { newest: null, oldest: "oldest", offset: "offset:0", time: `time:${Date.now() - HOUR_MS}` };
  const chooseTime = (text) => Number.isFinite(parseInputTime(text)) && choose({ start: `time:${parseInputTime(text)}` });
  return html`<${Select} label="Start" value=${kind} options=${STARTS} onChange=${(next) => choose({ start: firsts[next] })} />
    ${kind === "offset" && html`<${Search} type="number" min="0" label="Offset" value=${position}
      onChange=${(text) => text && choose({ start: `offset:${text}` })} />`}
    ${kind === "time" && html`<${Search} type="datetime-local" step="1" label="Time" onChange=${chooseTime}
      value=${inputTime(/^\d+$/.test(position) ? Number(position) : Date.parse(position))} /><small>${zone()}</small>`}`;
}

// A download cannot show an error, so the export is first requested up to its headers.
function Export({ wanted, columns }) {
  const form = useForm(`export ${JSON.stringify(wanted)}`, {}, async ({ format }, allow) => {
    const fields = format === "csv" ? { columns } : { start: wanted.start === "newest" ? "oldest" : wanted.start };
    const path = api("export", { ...wanted, ...fields, format, allow: allow.join() });
    await (await request(path)).body.cancel();
    Object.assign(document.createElement("a"), { href: url(path), download: "" }).click();
    return "The download has begun.";
  });
  const download = (format) => {
    form.set({ format });
    form.submit();
  };
  return html`<${Act} onClick=${() => download("csv")}>CSV<//><${Act} onClick=${() => download("jsonl")}>JSON Lines<//>
    <${Outcome} form=${form} anyway="Export the rest" />`;
}

function Summary({ list, isFiltered, isNewest }) {
  const { rows, held, isReading, isComplete, isStopped, progress, behind } = list;
  const count = rows.filter((row) => !row.gap).length;
  const isWhole = isComplete && count === rows.length && !list.incomplete.length;
  const matches = isWhole ? `${plural(count, "record")} ${count === 1 ? "matches" : "match"}` : `at least ${number(count)} match`;
  const heldCount = `${held.some((row) => row.gap) ? "at least " : ""}${plural(held.filter((row) => !row.gap).length, "new record")}`;
  return html`<div class="progress">
    <i style=${{ width: isReading && progress?.total ? `${(100 * progress.done) / progress.total}%` : 0 }}></i>
    ${isReading && isFiltered && progress && html`<span>${number(progress.done)} of ${number(progress.total)} records searched</span>
      <button class="plain" onClick=${list.stop}>Stop</button>`}
    ${isStopped && html`<span>stopped after ${plural(progress.done, "record")}</span><button class="plain" onClick=${list.reload}>Search again</button>`}
    ${isFiltered && !isReading && count > 0 && html`<span>${matches}</span>`}
    ${behind > 0 && html`<span>${plural(behind, "new record")} still to be read</span>`}
    ${held.length > 0 && html`<button class="plain link" onClick=${() => {
      list.release();
      if (isNewest) change({ offset: null, record: null });
    }}>Show ${heldCount}</button>`}
  </div>`;
}

function Table({ list, rows, columns, parameters, pointing }) {
  const stateOf = useTransactions(rows);
  const heading = (title, name) => html`<th>${title} <${Select} label=${`Decoder of the ${title.toLowerCase()}`} options=${DECODERS}
    value=${parameters[name] || "auto"} onChange=${(next) => change({ [name]: next === "auto" ? null : next })} /></th>`;
  const toggle = (event) => {
    const id = event.target.closest("tr")?.dataset.record;
    if (id && !String(getSelection())) change({ record: id === parameters.record ? null : id });
  };
  const gap = (row) => html`<tr key=${row} class="gap"><td colspan=${5 + columns.length}>${row.gap}.
    ${" "}<button class="plain link" onClick=${() => {
      change({ live: 0, offset: null });
      list.reload();
    }}>Pause, and read the list again</button></td></tr>`;
  return html`<div class="scroll"><table class="records">
    <thead><tr>
      <th>Time</th><th class="number">Partition</th><th class="number">Offset</th>${heading("Key", "key_decoder")}
      ${columns.map((name) => html`<th class="field" title=${name}>${name.replace(/^value\./, "")}</th>`)}
      ${heading("Value", "value_decoder")}
    </tr></thead>
    <tbody ...${pointing} onClick=${toggle}>${rows.map((row) => (row.gap ? gap(row) : html`<${Row}
      key=${`${list.reading} ${idOf(row)}`} row=${row} state=${stateOf(row)} columns=${columns} openIn=${parameters.record === idOf(row) ? parameters : null} />`))}</tbody>
  </table></div>`;
}

// Calls `draw` again only if one of the values in `of` has changed. With `useMemo`, an element would keep the whole table
// that it was first drawn in, whose rows keep earlier tables in turn, so a live list would never free any of them.
class Unchanged extends Component {
  shouldComponentUpdate({ of }) {
    return of.some((value, index) => value !== this.props.of[index]);
  }

  render({ draw }) {
    return draw();
  }
}

// `openIn`: the parameters of the address if they name this record.
function Row({ row, state, columns, openIn }) {
  const id = idOf(row);
  const element = useRef(null);
  useEffect(() => {
    if (openIn && element.current.getBoundingClientRect().bottom > innerHeight) element.current.scrollIntoView();
  }, []);
  const line = () => html`<tr ref=${element} data-record=${id} class=${`${openIn ? "open" : ""} ${Date.now() - row.arrivedAt < NEW_MS ? "new" : ""} ${state || ""}`}>
    <td><${Time} ms=${row.timestamp} /></td>
    <td class="number">${row.partition}</td>
    <td class="number"><${Mark} state=${state} /><button class="plain" aria-expanded=${Boolean(openIn)}>${number(row.offset)}</button></td>
    <td class="data"><${Part} part=${row.key} /></td>
    ${columns.map((column) => html`<${Field} row=${row} column=${column} />`)}
    <td class="data"><${Part} part=${row.value} />
      ${row.headers.length > 0 && html`<span class="headers">${row.headers.map(([key, value]) => html`<span><b>${key}</b> ${value ?? html`<i>null</i>`}</span>`)}</span>`}
    </td>
  </tr>`;
  return html`<${Unchanged} of=${[row, state, columns.join(), Boolean(openIn)]} draw=${line} />
    ${openIn && html`<tr class="detail"><td colspan=${5 + columns.length}><${Detail} id=${id} parameters=${openIn} /></td></tr>`}`;
}

const LINE_CHARACTERS = 600;

export function Part({ part }) {
  const { kind, text, problem } = part;
  if (kind === "null") return html`<span class="null">null</span>`;
  return html`${problem && html`<span class="tag mark bad" title=${problem}>not decoded</span>`}
    <${Kind} kind=${kind} />
    ${text ? html`<span class="shown">${shownText(part).slice(0, LINE_CHARACTERS)}</span>` : html`<span class="null">empty</span>`}`;
}
