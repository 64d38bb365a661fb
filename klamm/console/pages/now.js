// Everything that happens in the cluster, as it happens.

import { address, api, change, useStream } from "./api.js";
import { number, time } from "./format.js";
import { Check, CopyAs, Empty, Link, Problem, Search, Time } from "./parts.js";
import { Part } from "./records.js";
import { curl } from "./snippets.js";
import { Mark, useTransactions } from "./transactions.js";
import { html, useState } from "./vendor/preact-htm.js";

const SHOWN_MAX = 500;

export function NowPage({ parameters }) {
  const { filter, internal } = parameters;
  const [rows, setRows] = useState([]);
  const [isPaused, setPaused] = useState(false);
  const [isReady, setReady] = useState(false);
  const [problem, setProblem] = useState("");
  const [warnings, setWarnings] = useState([]);
  const path = api("activity", { filter, internal });
  const lost = useStream(isPaused ? null : path, (name, value) => {
    if (name === "ready") (setReady(true), setProblem(""), setWarnings([]));
    else if (name === "error") setProblem(value.error);
    else if (name === "warnings") setWarnings((before) => [...before, ...value]);
    else if (name === "rows") setRows((before) => [...value.reverse(), ...before].slice(0, SHOWN_MAX));
  });
  const stateOf = useTransactions(rows);
  const set = (changes) => (setRows([]), change("now", parameters, changes));
  return html`<header class="head">
      <h1>Everything, now</h1>
      <div class="actions">
        <${CopyAs} items=${[["curl", `${curl(path)} -N`]]} />
        <button onClick=${() => setRows([])}>Clear</button>
        <button class="main" onClick=${() => setPaused(!isPaused)}>${isPaused ? "Go on" : "Pause"}</button>
      </div>
    </header>
    <div class="bar">
      <${Search} wide value=${filter} label="Filter" placeholder="Filter: words, key:42, value.total>100"
        onChange=${(text) => set({ filter: text })} />
      <${Check} value=${Boolean(internal)} onChange=${(on) => set({ internal: on ? 1 : null })}>internal topics<//>
    </div>
    <${Problem} text=${problem || lost || warnings.join(". ")} />
    ${rows.length
      ? html`<div class="scroll"><table class="now"><tbody>${rows.map((row) => html`<${Row} row=${row} state=${stateOf(row)} />`)}</tbody></table></div>`
      : !problem && !lost && html`<${Empty}>${isReady ? "Waiting for records, groups and topics …" : "Connecting …"}<//>`}`;
}

function Row({ row, state }) {
  const at = row.timestamp === undefined ? row.time : row.timestamp;
  const first = html`<td><${Time} ms=${at} /></td>`;
  if (row.type === "record") {
    const record = `${row.partition}.${row.offset}`;
    const to = address("topic", { name: row.topic, record, start: `offset:${row.offset}`, partitions: row.partition });
    return html`<tr class=${state}>${first}
      <td class="name"><${Link} to=${to}>${row.topic}-${row.partition} @${row.offset}<//></td>
      <td class="name from">${row.client && html`from <b>${row.client}</b>`}</td>
      <td class="data"><${Part} part=${row.key} /></td>
      <td class="data"><${Mark} state=${state} /><${Part} part=${row.value} /></td>
    </tr>`;
  }
  if (row.type === "more") {
    return html`<tr class="event">${first}<td colspan="4">${number(row.count)} more records in
      ${" "}<${Link} to=${address("topic", { name: row.topic })}>${row.topic}<//></td></tr>`;
  }
  if (row.type === "group") {
    return html`<tr class="event" title=${time(row.time)}>${first}<td colspan="4">group
      ${" "}<${Link} to=${address("group", { id: row.group, tab: "rebalances" })}>${row.group}<//>: ${eventText(row)}</td></tr>`;
  }
  const what = row.type === "topic" ? `topic ${row.topic}` : `broker ${row.broker}`;
  return html`<tr class="event">${first}<td colspan="4">${what}: ${row.text}</td></tr>`;
}

// An event of a group as a sentence.
export function eventText({ kind, text, member, client, epoch }) {
  const who = client || member;
  const why = text ? `: ${text}` : "";
  if (kind === "join") return `${who} joins${why}`;
  if (kind === "leave") return `${who} leaves${why}`;
  if (kind === "remove") return `${who} is removed${why}`;
  if (kind === "rebalance") return `rebalance${why}`;
  if (kind === "generation") return `generation ${epoch}${why}`;
  return who ? `${who} ${text}` : text;
}
