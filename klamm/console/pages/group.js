// One group: its members, partitions and lag, why it rebalanced, and its offsets.

import { address, api, ask, change, go, send, useLive, useResult } from "./api.js";
import { Chart, lagTrend, useSamples } from "./chart.js";
import { assignedText, duration, lagText, number, parseInputTime, plural, zone } from "./format.js";
import { Choice, Danger, Form, Outcome, Submit, useForm } from "./forms.js";
import { State } from "./groups.js";
import { Check, CopyAs, Dialog, Empty, Link, Menu, offsetOf, Paged, Pager, Problem, Status, Tabs, Warnings } from "./parts.js";
import { Rebalances } from "./rebalances.js";
import { forGroup, forReset } from "./snippets.js";
import { html } from "./vendor/preact-htm.js";

const STEP = 200;
const TABS = { partitions: "Partitions", members: "Members", rebalances: "Why did it rebalance?" };

export function GroupPage({ parameters, cluster }) {
  const { id, tab = "partitions", reset, sort } = parameters;
  const live = useLive(api("group", { id, sort, offset: tab === "partitions" && offsetOf(parameters), limit: STEP }));
  const group = live.value;
  const samples = useSamples(id, live.at, group?.incomplete ? null : group?.lag);
  const to = (key) => address("group", { id, sort, tab: key === "partitions" ? null : key });
  return html`<header class="head">
      <h1 class="text">${id}</h1>
      <div class="actions">
        <${CopyAs} items=${forGroup(cluster, id)} />
        <${Menu} title="Change">${group && html`<${Changes} group=${group} reload=${live.reload} />`}<//>
        <button class="main" onClick=${() => change({ reset: 1 })}>Reset offsets</button>
      </div>
    </header>
    <div class="summary">
      <p class="facts">${group && html`
        <${State} state=${group.state} />
        <span>${group.type}</span>
        <span>${plural(group.members.length, "member")}</span>
        <span>lag ${lagText(group)}</span>
        ${group.assignor && html`<span>${group.assignor} assignor</span>`}
        <span>coordinator ${group.coordinator}</span>`}
      </p>
      <${Chart} title="Lag" verdict=${!live.isStale && lagTrend(samples)} samples=${samples} />
    </div>
    <${Tabs} current=${tab} items=${Object.entries(TABS).map(([key, text]) => [key, text, to(key)])} />
    <${Status} of=${live} />
    ${group?.members.length > 0 && group.lag !== 0 && html`<${Stuck} id=${id} />`}
    ${tab === "partitions" && group && html`<${Partitions} group=${group} sort=${sort} />`}
    ${tab === "members" && group && html`<${Members} members=${group.members} />`}
    ${tab === "rebalances" && html`<${Rebalances} group=${id} offset=${offsetOf(parameters)} />`}
    ${reset && (group || live.problem) && html`<${Reset} id=${id} group=${group} cluster=${cluster} reload=${live.reload} />`}`;
}

function Stuck({ id }) {
  const { value } = useLive(api("group/stuck", { id }));
  return html`<${Warnings} title="Stuck" texts=${value?.texts} />`;
}

function Changes({ group: { id, topics }, reload }) {
  const restart = "A consumer that starts later begins where its auto.offset.reset says, so it skips or repeats records.";
  return html`<div class="choices">${topics.map((topic) => html`<${Danger} title=${`Delete the offsets in ${topic}?`} button="Delete the offsets"
      loses=${`Group ${id} loses its committed offsets in ${topic}. ${restart}`}
      act=${() => send("/api/group/forget", { group: id, topic }).then(reload)}>Delete offsets in ${topic}<//>`)}</div>
    <${Danger} title=${`Delete ${id}?`} button="Delete the group" loses=${`The group loses its committed offsets in ${plural(topics.length, "topic")}. ${restart}`}
      act=${() => send("/api/group/delete", { group: id }).then(() => go(address("groups")))}>Delete the group<//>`;
}

function Partitions({ group, sort }) {
  if (!group.total) return html`<${Empty}>The group has neither offsets nor partitions.<//>`;
  const names = new Map(group.members.map((member) => [member.id, member.name]));
  return html`<div class="bar">
      <${Check} value=${sort === "lag"} onChange=${(on) => change({ sort: on ? "lag" : null, offset: null })}>highest lag first<//>
    </div>
    <div class="scroll"><table class="lags">
      <thead><tr>
        <th>Topic</th><th class="number">Partition</th><th class="number">Committed</th><th class="number">End</th>
        <th class="number">Lag</th><th class="number">Behind by</th><th>Member</th>
      </tr></thead>
      <tbody>${group.partitions.map((row) => html`<tr key=${`${row.topic} ${row.partition}`}>
        <td class="name"><${Link} to=${address("topic", { name: row.topic, partitions: row.partition, start: `offset:${row.committed ?? 0}` })}>${row.topic}<//>
          ${row.committed != null && row.committed < row.start && html`<span class="tag bad" title=${`The partition now begins at offset ${row.start}. The lag counts only records that still exist.`}>
            ${plural(row.start - row.committed, "unread record")} deleted</span>`}
          ${row.end != null && row.committed > row.end && html`<span class="tag bad">committed beyond the end</span>`}</td>
        <td class="number">${row.partition}</td>
        <td class="number">${row.committed == null ? "–" : number(row.committed)}</td>
        <td class="number">${number(row.end)}</td>
        <td class="number">${row.lag == null ? "–" : number(row.lag)}</td>
        <td class="number">${row.lag ? duration(row.lag_ms) : ""}</td>
        <td class="name" title=${row.member}>${row.member ? names.get(row.member) : html`<span class="null">none</span>`}</td>
      </tr>`)}</tbody>
    </table></div>
    <${Pager} offset=${group.offset} total=${group.total} step=${STEP} />`;
}

function Members({ members }) {
  if (!members.length) return html`<${Empty}>The group has no members now.<//>`;
  return html`<${Paged} rows=${members} draw=${(rows) => html`<div class="scroll"><table>
    <thead><tr><th>Client</th><th>Host</th><th>Partitions</th><th>Member</th></tr></thead>
    <tbody>${rows.map((member) => html`<tr key=${member.id}>
      <td class="name">${member.name}${member.instance && html`<span class="tag">${member.instance}</span>`}</td>
      <td>${member.host}</td>
      <td>${assignedText(member.assigned) || html`<span class="null">none</span>`}</td>
      <td class="name"><code>${member.id}</code></td>
    </tr>`)}</tbody>
  </table></div>`} />`;
}

const POSITIONS = [
  ["earliest", "to the earliest"],
  ["latest", "to the latest"],
  ["offset", "to offset"],
  ["by", "by a number of offsets"],
  ["time", "to a time"],
];

// Returns the position as the API takes it, or "" while its field is empty.
function positionOf(draft) {
  if (draft.kind === "earliest" || draft.kind === "latest") return draft.kind;
  const value = draft.kind === "time" ? parseInputTime(draft.time) : draft[draft.kind];
  return value === "" || Number.isNaN(value) ? "" : `${draft.kind}:${value}`;
}

function Reset({ id, group, cluster, reload }) {
  const topics = group?.topics ?? [];
  const form = useForm(`reset ${id}`, { topic: topics[0] ?? "", kind: "earliest", offset: "", by: "", time: "" }, async (draft, allow) => {
    const previewed = Object.fromEntries(preview.value.offsets.map((row) => [row.partition, row.before]));
    const { offsets } = await send("/api/group/offsets", { ...body, previewed, allow }).finally(preview.reload);
    reload();
    return offsets;
  }, { keeps: true });
  const { kind, topic } = form.draft;
  const body = { group: id, topic: topic.trim(), to: positionOf(form.draft) };
  const isComplete = body.topic && body.to;
  const preview = useResult(isComplete && !form.isSaved ? JSON.stringify([body, form.edits, group?.members.length]) : null,
    (signal) => ask("/api/group/offsets", { ...body, preview: true, allow: ["incomplete"] }, signal), { afterMs: 200, everyMs: 2000 });
  const offsets = form.isSaved ? form.outcome : preview.value?.offsets;
  const memberCount = group?.members.length;
  return html`<${Dialog} title=${`Reset offsets of ${id}`} onClose=${() => change({ reset: null })}>
    <${Form} form=${form}>
      ${memberCount > 0 && html`<p class="notice warning">The group has ${plural(memberCount, "running member")}. Stop ${memberCount === 1 ? "it" : "them"} before you reset its offsets.</p>`}
      <div class="row">
        <label>Topic <input list="topics" required ...${form.field("topic")} /></label>
        <datalist id="topics">${topics.map((name) => html`<option value=${name} />`)}</datalist>
        <${Choice} form=${form} name="kind" label="Position" options=${POSITIONS} />
        ${kind === "time" && html`<input type="datetime-local" step="1" aria-label="Time" ...${form.field("time")} /><small>${zone()}</small>`}
        ${(kind === "offset" || kind === "by") && html`<input type="number" aria-label="Number" ...${form.field(kind)} />`}
      </div>
      <${Problem} text=${preview.problem} /><${Warnings} texts=${preview.value?.warnings} /><${Warnings} title="Incomplete" texts=${preview.value?.incomplete} />
      ${offsets && html`<${Offsets} offsets=${offsets} isDone=${form.isSaved} />`}
      <${Outcome} form=${{ ...form, outcome: "The offsets are reset." }} anyway="Reset anyway" />
      <div class="actions">
        ${isComplete && html`<${CopyAs} items=${forReset(cluster, body)} />`}
        <${Submit} form=${form} disabled=${!preview.value || memberCount > 0}>Reset<//>
      </div>
    <//>
  <//>`;
}

const Offsets = ({ offsets, isDone }) => html`<${Paged} rows=${offsets} draw=${(rows) => html`<div class="scroll short"><table>
  <thead><tr><th class="number">Partition</th><th class="number">${isDone ? "Before" : "Now"}</th><th class="number">${isDone ? "Now" : "New"}</th></tr></thead>
  <tbody>${rows.map((row) => html`<tr key=${row.partition}>
    <td class="number">${row.partition}</td><td class="number">${row.before == null ? "–" : number(row.before)}</td><td class="number">${number(row.after)}</td>
  </tr>`)}</tbody>
</table></div>`} />`;
