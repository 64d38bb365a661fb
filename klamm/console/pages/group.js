// One group: its members, partitions and lag, why it rebalanced, and its offsets.

import { address, api, change, go, send, useLive } from "./api.js";
import { duration, isUtc, lagText, number, plural } from "./format.js";
import { State } from "./groups.js";
import { CopyAs, Danger, Dialog, Empty, Link, Menu, Problem, Select, Tabs, Warnings } from "./parts.js";
import { Rebalances } from "./rebalances.js";
import { forGroup, forReset } from "./snippets.js";
import { html, useEffect, useState } from "./vendor/preact-htm.js";

export function GroupPage({ parameters, cluster }) {
  const { id, tab = "partitions", reset } = parameters;
  const [[group], problem, reload] = useLive([api("group", { id })]);
  const [failure, setFailure] = useState("");
  const isKnown = group && !group.error;
  const act = async (action, body) => {
    try {
      setFailure("");
      await send(`/api/group/${action}`, { group: id, ...body });
      if (action === "delete") go(address("groups"));
      else reload();
    } catch (error) {
      setFailure(error.message);
    }
  };
  const to = (key) => address("group", { id, tab: key === "partitions" ? null : key });
  const topics = isKnown ? [...new Set(group.partitions.map((row) => row.topic))] : [];
  return html`<header class="head">
      <h1 class="text">${id}</h1>
      <div class="actions">
        <${CopyAs} items=${forGroup(cluster, id)} />
        <${Menu} title="Change">
          ${topics.map((topic) => html`<${Danger} question=${`Forget the offsets in ${topic}?`}
            onClick=${() => act("forget", { topic })}>Forget ${topic}<//>`)}
          <${Danger} question="Delete the group?" onClick=${() => act("delete")}>Delete the group<//>
        <//>
        <button class="main" onClick=${() => change("group", parameters, { reset: 1 })}>Reset offsets</button>
      </div>
    </header>
    ${isKnown && html`<p class="facts">
      <${State} state=${group.state} />
      <span>${group.type}</span>
      <span>${plural(group.members.length, "member")}</span>
      <span>lag ${lagText(group)}</span>
      ${group.assignor && html`<span>${group.assignor}</span>`}
      <span>coordinator ${group.coordinator}</span>
    </p>`}
    <${Problem} text=${failure || problem} /><${Warnings} of=${group} />
    <${Tabs} current=${tab} items=${[
      ["partitions", "Partitions", to("partitions")],
      ["members", "Members", to("members")],
      ["rebalances", "Why did it rebalance?", to("rebalances")],
    ]} />
    ${tab === "partitions" && isKnown && html`<${Partitions} group=${group} />`}
    ${tab === "members" && isKnown && html`<${Members} members=${group.members} />`}
    ${tab === "rebalances" && html`<${Rebalances} group=${id} />`}
    ${reset && html`<${Reset} group=${id} topics=${topics} cluster=${cluster}
      onClose=${() => (change("group", parameters, { reset: null }), reload())} />`}`;
}

function Partitions({ group }) {
  if (!group.partitions.length) return html`<${Empty}>The group has neither offsets nor partitions.<//>`;
  const clients = new Map(group.members.map((member) => [member.id, member.client || member.id]));
  return html`<div class="scroll"><table>
    <thead><tr>
      <th>Topic</th><th class="number">Partition</th><th class="number">Committed</th><th class="number">End</th>
      <th class="number">Lag</th><th class="number">Behind by</th><th>Member</th>
    </tr></thead>
    <tbody>${group.partitions.map((row) => html`<tr key=${`${row.topic} ${row.partition}`}>
      <td class="name"><${Link} to=${address("topic", { name: row.topic, partitions: row.partition, start: `offset:${row.committed ?? 0}` })}>${row.topic}<//></td>
      <td class="number">${row.partition}</td>
      <td class="number">${row.committed == null ? "–" : number(row.committed)}</td>
      <td class="number">${number(row.end)}</td>
      <td class="number">${row.lag == null ? "–" : number(row.lag)}</td>
      <td class="number">${row.lag ? duration(row.lag_ms) : ""}</td>
      <td class="name" title=${row.member}>${row.member ? clients.get(row.member) : html`<span class="null">none</span>`}</td>
    </tr>`)}</tbody>
  </table></div>`;
}

const assignedText = (assigned) =>
  Object.entries(assigned).map(([topic, indexes]) => `${topic}: ${indexes.join(", ")}`).join("; ");

const Members = ({ members }) =>
  members.length
    ? html`<div class="scroll"><table>
        <thead><tr><th>Client</th><th>Host</th><th>Partitions</th><th>Member</th></tr></thead>
        <tbody>${members.map((member) => html`<tr key=${member.id}>
          <td class="name">${member.client}${member.instance && html`<span class="tag">${member.instance}</span>`}</td>
          <td>${member.host}</td>
          <td>${assignedText(member.assigned) || html`<span class="null">none</span>`}</td>
          <td class="name"><code>${member.id}</code></td>
        </tr>`)}</tbody>
      </table></div>`
    : html`<${Empty}>The group has no members now.<//>`;

const POSITIONS = [
  ["earliest", "to the earliest"],
  ["latest", "to the latest"],
  ["offset", "to offset"],
  ["by", "by a number of offsets"],
  ["time", "to a time"],
];

function Reset({ group, topics, cluster, onClose }) {
  const [topic, setTopic] = useState(topics[0] || "");
  const [kind, setKind] = useState("earliest");
  const [value, setValue] = useState("");
  const [state, setState] = useState({});
  useEffect(() => {
    if (!topic && topics.length) setTopic(topics[0]);
  }, [topics.join()]);
  const isComplete = topic && (["earliest", "latest"].includes(kind) || value);
  const body = { group, topic, to: ["earliest", "latest"].includes(kind) ? kind : `${kind}:${value}` };
  const execute = async (preview) => {
    try {
      const { offsets, warnings } = await send("/api/group/offsets", { ...body, preview });
      setState({ offsets, warnings, isDone: !preview });
    } catch (error) {
      setState({ problem: error.message });
    }
  };
  useEffect(() => {
    if (!isComplete) return undefined;
    const timer = setTimeout(() => execute(true), 200);
    return () => clearTimeout(timer);
  }, [topic, kind, value]);
  const changed = (setter) => (event) => setter(event.currentTarget.value);
  return html`<${Dialog} title=${`Reset offsets of ${group}`} onClose=${onClose}>
    <form class="fields" onSubmit=${(event) => (event.preventDefault(), execute(false))}>
      <div class="row">
        <label>Topic <input list="topics" required value=${topic} onInput=${changed(setTopic)} /></label>
        <datalist id="topics">${topics.map((name) => html`<option value=${name} />`)}</datalist>
        <${Select} label="Position" value=${kind} options=${POSITIONS} onChange=${(next) => (setKind(next), setValue(""))} />
        ${kind === "time" && html`<input type="datetime-local" step="1" aria-label="Time"
          onInput=${(event) => setValue(String(Date.parse(event.currentTarget.value + (isUtc() ? "Z" : "")) || ""))} />`}
        ${["offset", "by"].includes(kind) && html`<input type="number" aria-label="Number" value=${value} onInput=${changed(setValue)} />`}
      </div>
      <${Problem} text=${state.problem || state.warnings?.join(". ")} />
      ${state.offsets && html`<div class="scroll short"><table>
        <thead><tr><th class="number">Partition</th><th class="number">Now</th><th class="number">${state.isDone ? "Was changed to" : "New"}</th></tr></thead>
        <tbody>${state.offsets.slice(0, 500).map((row) => html`<tr key=${row.partition}>
          <td class="number">${row.partition}</td><td class="number">${row.before == null ? "–" : number(row.before)}</td>
          <td class="number">${number(row.after)}</td>
        </tr>`)}</tbody>
      </table></div>`}
      ${state.isDone && html`<p class="done" role="status">The offsets are reset.</p>`}
      <div class="actions">
        ${isComplete && html`<${CopyAs} items=${forReset(cluster, body)} />`}
        <button class="main" disabled=${!isComplete}>Reset</button>
      </div>
    </form>
  <//>`;
}
