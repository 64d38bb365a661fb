// All topics, with their rates.

import { address, api, change, go, send, useLive } from "./api.js";
import { atLeast, number, rate, size } from "./format.js";
import { Discard, Form, Outcome, Submit, useForm } from "./forms.js";
import { Observations } from "./observations.js";
import { Ago, Check, CopyAs, Dialog, Empty, Link, offsetOf, Pager, Search, Sortable, Sparkline, Status } from "./parts.js";
import { forTopics } from "./snippets.js";
import { html, useRef } from "./vendor/preact-htm.js";

const STEP = 200;
const KEPT = 30;

// The last rates of each topic, for the lines.
function useHistory(page) {
  const known = useRef({ page: null, rates: new Map() });
  if (page && known.current.page !== page) {
    const rates = new Map();
    for (const topic of page.topics) {
      const before = known.current.rates.get(topic.id) || [];
      if (topic.rate != null) rates.set(topic.id, [...before, topic.rate].slice(-KEPT));
    }
    known.current = { page, rates };
  }
  return known.current.rates;
}

export function TopicsPage({ parameters, cluster }) {
  const { search, internal, sort = "name", create } = parameters;
  const path = api("topics", {
    search,
    internal,
    offset: offsetOf(parameters),
    limit: STEP,
    sort: sort.replace("-", ""),
    descending: sort.startsWith("-"),
  });
  const live = useLive(path);
  const page = live.value;
  const set = (changes) => change({ offset: null, ...changes });
  const heading = (name, text, kind) => html`<${Sortable}
    name=${name} sort=${sort} kind=${kind} onSort=${(next) => set({ sort: next })}>${text}<//>`;
  const rates = useHistory(page);
  return html`<header class="head">
      <h1>Topics</h1>
      <div class="actions">
        <${CopyAs} items=${forTopics(cluster)} />
        <button class="main" onClick=${() => change({ create: 1 })}>New topic</button>
      </div>
    </header>
    <${Observations} />
    <div class="bar">
      <${Search} value=${search} placeholder="Find a topic" onChange=${(text) => set({ search: text })} />
      <${Check} value=${Boolean(internal)} onChange=${(on) => set({ internal: on ? 1 : null })}>internal topics<//>
    </div>
    <${Status} of=${live} />
    ${page && (page.total
      ? html`<div class="scroll"><table>
          <thead><tr>
            ${heading("name", "Name")} ${heading("partitions", "Partitions", "number narrow-hidden")} ${heading("records", "Records", "number")}
            ${heading("size", "Size", "number narrow-hidden")} ${heading("rate", "Records/s", "number")}
            <th class="narrow-hidden"></th><th>Last record</th>
          </tr></thead>
          <tbody>${page.topics.map((topic) => html`<${Row} key=${topic.name} topic=${topic} rates=${rates.get(topic.id)} />`)}</tbody>
        </table></div>
        <${Pager} offset=${page.offset} total=${page.total} step=${STEP} />`
      : html`<${Empty}>${search ? "No topic has this name." : "There are no topics yet. Clients create them on first use."}<//>`)}
    ${create && html`<${NewTopic} name=${search || ""} onClose=${() => change({ create: null })} />`}`;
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
  <td class="number">${atLeast(topic, number(topic.records))}</td>
  <td class="number narrow-hidden">${atLeast(topic, size(topic.size))}</td>
  <td class="number">${rate(topic.rate)}</td>
  <td class="narrow-hidden"><${Sparkline} values=${rates} /></td>
  <td>${topic.records ? html`<${Ago} ms=${topic.last} />` : "–"}</td>
</tr>`;

function settingsIn(text) {
  const lines = text.split("\n").filter((line) => line.trim());
  const wrong = lines.find((line) => !line.includes("="));
  if (wrong) throw new Error(`"${wrong}" is not a setting. Write one name=value on each line.`);
  return Object.fromEntries(lines.map((line) => line.split(/=(.*)/s, 2).map((part) => part.trim())));
}

function NewTopic({ name, onClose }) {
  const form = useForm("new topic", { name, partitions: "", replicas: "", settings: "" }, async (draft) => {
    const wanted = { ...draft, name: draft.name.trim(), settings: settingsIn(draft.settings) };
    await send("/api/topics", wanted);
    change({ create: null });
    go(address("topic", { name: wanted.name }));
  });
  return html`<${Dialog} title="New topic" onClose=${onClose}>
    <${Form} form=${form}>
      <label>Name <input required autofocus maxlength="249" ...${form.field("name")} /></label>
      <label>Partitions <input type="number" min="1" placeholder="default" ...${form.field("partitions")} /></label>
      <label>Replicas <input type="number" min="1" placeholder="default" ...${form.field("replicas")} /></label>
      <label>Settings <textarea rows="3" placeholder="cleanup.policy=compact" ...${form.field("settings")}></textarea></label>
      <${Outcome} form=${form} />
      <div class="actions"><${Discard} form=${form} /><${Submit} form=${form}>Create<//></div>
    <//>
  <//>`;
}
