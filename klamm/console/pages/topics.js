// All topics, with their rates.

import { address, api, change, go, send, useLive } from "./api.js";
import { number, rate, size } from "./format.js";
import { Observations } from "./observations.js";
import { Ago, Check, CopyAs, Dialog, Empty, Link, Pager, Problem, Search, Sortable, Sparkline, Warnings } from "./parts.js";
import { forTopics } from "./snippets.js";
import { html, useRef, useState } from "./vendor/preact-htm.js";

const STEP = 200;
const KEPT = 30;

// The last rates of each topic, for the lines.
function useHistory(page) {
  const known = useRef({ page: null, rates: new Map() });
  if (page && known.current.page !== page) {
    const rates = new Map();
    for (const topic of page.topics) {
      const before = known.current.rates.get(topic.name) || [];
      if (topic.rate != null) rates.set(topic.name, [...before, topic.rate].slice(-KEPT));
    }
    known.current = { page, rates };
  }
  return known.current.rates;
}

export function TopicsPage({ parameters, cluster }) {
  const { search, internal, sort = "name", offset = 0, create } = parameters;
  const path = api("topics", {
    search,
    internal,
    offset,
    limit: STEP,
    sort: sort.replace("-", ""),
    descending: sort.startsWith("-"),
  });
  const [[page], problem] = useLive([path]);
  const set = (changes) => change("topics", parameters, { offset: null, ...changes });
  const heading = (name, text, kind) => html`<${Sortable}
    name=${name} sort=${sort} kind=${kind} onSort=${(next) => set({ sort: next })}>${text}<//>`;
  const rates = useHistory(page && page.topics ? page : null);
  return html`<header class="head">
      <h1>Topics</h1>
      <div class="actions">
        <${CopyAs} items=${forTopics(cluster)} />
        <button class="main" onClick=${() => set({ create: 1 })}>New topic</button>
      </div>
    </header>
    <${Observations} />
    <div class="bar">
      <${Search} value=${search} placeholder="Find a topic" onChange=${(text) => set({ search: text })} />
      <${Check} value=${Boolean(internal)} onChange=${(on) => set({ internal: on ? 1 : null })}>internal topics<//>
    </div>
    <${Problem} text=${problem} /><${Warnings} of=${page} />
    ${page && page.topics && (page.topics.length
      ? html`<div class="scroll"><table>
          <thead><tr>
            ${heading("name", "Name")} ${heading("partitions", "Partitions", "number narrow-hidden")} ${heading("records", "Records", "number")}
            ${heading("size", "Size", "number narrow-hidden")} ${heading("rate", "Records/s", "number")}
            <th class="narrow-hidden"></th><th>Last record</th>
          </tr></thead>
          <tbody>${page.topics.map((topic) => html`<${Row} key=${topic.name} topic=${topic} rates=${rates.get(topic.name)} />`)}</tbody>
        </table></div>
        <${Pager} offset=${page.offset} shown=${page.topics.length} total=${page.total} step=${STEP}
          onChange=${(next) => change("topics", parameters, { offset: next })} />`
      : html`<${Empty}>${search ? "No topic has this name." : "There are no topics yet. Clients create them on first use."}<//>`)}
    ${create && html`<${NewTopic} name=${search || ""} onClose=${() => set({ create: null })} />`}`;
}

const Row = ({ topic, rates }) => html`<tr>
  <td class="name">
    <${Link} to=${address("topic", { name: topic.name })}>${topic.name}<//>
    ${topic.compacted && html`<span class="tag">compacted</span>`}
    ${topic.leaderless > 0 && html`<span class="tag bad">${topic.leaderless} without a leader</span>`}
    ${!topic.leaderless && topic.under_replicated > 0 &&
    html`<span class="tag bad">${topic.under_replicated} under-replicated</span>`}
  </td>
  <td class="number narrow-hidden">${number(topic.partitions)}</td>
  <td class="number">${number(topic.records)}</td>
  <td class="number narrow-hidden">${size(topic.size)}</td>
  <td class="number">${rate(topic.rate)}</td>
  <td class="narrow-hidden"><${Sparkline} values=${rates} /></td>
  <td>${topic.records ? html`<${Ago} ms=${topic.last} />` : "–"}</td>
</tr>`;

function NewTopic({ name, onClose }) {
  const [problem, setProblem] = useState("");
  const create = async (event) => {
    event.preventDefault();
    const form = new FormData(event.currentTarget);
    const settings = {};
    for (const line of form.get("settings").split("\n").filter((text) => text.trim())) {
      const [key, ...value] = line.split("=");
      settings[key.trim()] = value.join("=").trim();
    }
    const count = (field) => (form.get(field) ? Number(form.get(field)) : -1);
    const wanted = { name: form.get("name").trim(), partitions: count("partitions"), replicas: count("replicas"), settings };
    try {
      await send("/api/topics", wanted);
      go(address("topic", { name: wanted.name }));
    } catch (error) {
      setProblem(error.message);
    }
  };
  return html`<${Dialog} title="New topic" onClose=${onClose}>
    <form class="fields" onSubmit=${create}>
      <label>Name <input name="name" required autofocus maxlength="249" value=${name} /></label>
      <label>Partitions <input name="partitions" type="number" min="1" placeholder="default" /></label>
      <label>Replicas <input name="replicas" type="number" min="1" placeholder="default" /></label>
      <label>Settings <textarea name="settings" rows="3" placeholder="cleanup.policy=compact"></textarea></label>
      <${Problem} text=${problem} />
      <div class="actions"><button class="main">Create</button></div>
    </form>
  <//>`;
}
