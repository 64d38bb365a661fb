// Everything that happens in the cluster, as it happens.

import { address, api, change, shared, useStream } from "./api.js";
import { plural, time } from "./format.js";
import { Check, CopyAs, Empty, Link, offsetOf, Pager, Problem, Search, Time, usePointing, Warnings } from "./parts.js";
import { ROWS_MAX } from "./record_list.js";
import { Part } from "./records.js";
import { curl } from "./snippets.js";
import { Mark, useTransactions } from "./transactions.js";
import { html, useRef, useState } from "./vendor/preact-htm.js";

const STEP = 100;

// The rows, newest first, outlive the page, so that they are still there after a look at a record.
// `seenAt` is when the stream last reported, and `frozen` has the rows that are shown during a pause.
const feed = shared({ rows: [], count: 0 });

function add(path, arrived) {
  const before = feed.value.path === path ? feed.value : { rows: [], count: 0 };
  const numbered = arrived.map((row, index) => ({ ...row, number: before.count + index }));
  const rows = numbered.reverse().concat(before.rows);
  if (rows.length > ROWS_MAX) rows.splice(ROWS_MAX - 1, Infinity, { type: "gap", number: -1, text: "Older rows are no longer kept" });
  feed.set({ ...before, path, rows, count: before.count + arrived.length });
}

export function NowPage({ parameters }) {
  const { filter, internal } = parameters;
  const path = api("activity", { filter, internal });
  const [status, setStatus] = useState({});
  const update = (changes) => setStatus((before) => ({ ...(before.path === path && before), path, ...changes }));
  useStream(path, (name, value) => {
    if (name === "ready") {
      const { seenAt } = feed.value.path === path ? feed.value : {};
      add(path, seenAt ? [{ type: "gap", time: Date.now(), text: `This page was not watching since ${time(seenAt)}` }] : []);
      setStatus({ path, isReady: true });
    } else if (name === "rows") add(path, value);
    else if (name === "error") update({ problem: value.error });
    else if (name === "warnings") update({ warnings: [...(status.warnings || []), ...value] });
    else if (name === "status") update(value);
    if (name === "ready" || name === "tick") feed.value.seenAt = Date.now();
  });
  const all = feed.use();
  const { rows = [], count = 0, frozen } = all.path === path ? all : {};
  const { isReady, problem, warnings, incomplete, behind } = status.path === path ? status : {};
  const listed = frozen?.rows ?? rows;
  const offset = offsetOf(parameters);
  const pause = (isPaused) => feed.set({ ...feed.value, frozen: isPaused ? (frozen ?? { rows, count }) : null });
  const toggle = () => {
    pause(!frozen);
    change({ offset: null });
  };
  const turn = (next) => {
    if (next) pause(true);
    change({ offset: next || null });
  };
  const choose = (changes) => change({ offset: null, ...changes });
  return html`<header class="head">
      <h1>Everything, now</h1>
      <div class="actions">
        <${CopyAs} items=${[["curl", `${curl(path)} -N`]]} />
        <button onClick=${() => feed.set({ ...feed.value, rows: [], frozen: null })}>Clear</button>
        <button class="main" onClick=${toggle}>${frozen ? "Go on" : "Pause"}</button>
      </div>
    </header>
    <div class="bar">
      <${Search} wide value=${filter} label="Filter" placeholder="Filter: words, key:42, value.total>100" onChange=${(text) => choose({ filter: text })} />
      <${Check} value=${Boolean(internal)} onChange=${(on) => choose({ internal: on ? 1 : null })}>internal topics<//>
    </div>
    <${Problem} text=${problem} /><${Warnings} title="Incomplete" texts=${incomplete} /><${Warnings} texts=${warnings} />
    <div class="listing">
      <div class="progress">
        ${frozen && html`<span>paused, with ${plural(count - frozen.count, "new row")} waiting</span>`}
        ${behind > 0 && html`<span>${plural(behind, "new record")} still to be read</span>`}
      </div>
      <${Pager} offset=${offset} total=${listed.length} step=${STEP} onChange=${turn} />
    </div>
    ${listed.length
      ? html`<${Rows} rows=${listed.slice(offset, offset + STEP)} all=${rows} />`
      : !problem && !frozen && html`<${Empty}>${isReady ? "Waiting for records, groups and topics …" : "Connecting …"}<//>`}`;
}

function Rows({ rows: latest, all }) {
  const [isPointing, pointing] = usePointing();
  const shown = useRef(latest);
  const rows = (shown.current = isPointing ? shown.current : latest);
  const deleted = new Set(all.filter((row) => row.type === "topic" && row.text === "deleted").map((row) => row.topic_id));
  const stateOf = useTransactions(rows.filter((row) => !deleted.has(row.topic_id)));
  return html`<div class="scroll"><table class="now"><tbody ...${pointing}>
    ${rows.map((row) => html`<${Row} key=${row.number} row=${row} state=${stateOf(row)} isDeleted=${deleted.has(row.topic_id)} />`)}
  </tbody></table></div>`;
}

function Row({ row, state, isDeleted }) {
  const first = html`<td><${Time} ms=${row.timestamp ?? row.time} /></td>`;
  if (row.type === "record") {
    const name = html`<span class="clipped" title=${row.topic}>${row.topic}</span>-${row.partition} @${row.offset}`;
    const to = address("topic", { name: row.topic, record: `${row.partition}.${row.offset}`, start: `offset:${row.offset}`, partitions: row.partition });
    return html`<tr class=${isDeleted ? "aborted" : state}>${first}
      <td class="name">${isDeleted ? html`${name}<span class="tag">topic deleted</span>` : html`<${Link} to=${to} aria-label=${`${row.topic}-${row.partition} @${row.offset}`}>${name}<//>`}</td>
      <td class="name from">${row.client && html`from <b class="clipped" title=${row.client}>${row.client}</b>`}</td>
      <td class="data"><${Part} part=${row.key} /></td>
      <td class="data"><${Mark} state=${state} /><${Part} part=${row.value} /></td>
    </tr>`;
  }
  const subject =
    (row.group !== undefined && html`group <${Link} to=${address("group", { id: row.group, tab: "rebalances" })}>${row.group}<//>`) ||
    (row.topic && html`topic <${Link} to=${address("topic", { name: row.topic })}>${row.topic}<//>`) ||
    (row.broker !== undefined && `broker ${row.broker}`);
  return html`<tr class=${row.type === "gap" ? "gap" : "event"}>${first}<td colspan="4">${subject}${subject && ": "}${row.text}</td></tr>`;
}
