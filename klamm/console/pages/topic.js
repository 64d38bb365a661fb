// One topic: its records, partitions, groups and settings.

import { address, api, change, go, send, useLive, useLoaded } from "./api.js";
import { number, plural, rate, size } from "./format.js";
import { GroupTable } from "./groups.js";
import { Ago, Danger, Empty, Menu, Pager, Problem, Search, Tabs, Warnings } from "./parts.js";
import { Produce } from "./produce.js";
import { Records } from "./records.js";
import { html, useState } from "./vendor/preact-htm.js";

const STEP = 200;

export function TopicPage({ parameters, cluster }) {
  const { name, tab = "records", produce } = parameters;
  const [[topic], problem, reload] = useLive([api("topic", { name, offset: parameters.offset, limit: STEP })]);
  const [failure, setFailure] = useState("");
  const [round, setRound] = useState(0);
  const act = (action, body = {}) => async () => {
    try {
      setFailure("");
      await send(`/api/topic/${action}`, { name, ...body });
      if (action === "delete") go(address("topics"));
      else {
        reload();
        setRound(round + 1);
      }
    } catch (error) {
      setFailure(error.message);
    }
  };
  const to = (key) => address("topic", { name, tab: key === "records" ? null : key });
  const isKnown = topic && !topic.error;
  return html`<header class="head">
      <h1 class="text">${name}</h1>
      <div class="actions">
        <${Menu} title="Change">
          <${MorePartitions} count=${isKnown ? topic.partitions : 1} onChange=${(count) => act("partitions", { partitions: count })()} />
          <${Danger} question="Delete all records?" onClick=${act("empty")}>Empty<//>
          <${Danger} question="Delete and create again?" onClick=${act("recreate")}>Recreate<//>
          <${Danger} question="Delete the topic?" onClick=${act("delete")}>Delete<//>
        <//>
        <button class="main" onClick=${() => change("topic", parameters, { produce: 1 })}>Produce</button>
      </div>
    </header>
    ${isKnown && html`<p class="facts">
      <span>${plural(topic.partitions, "partition")}</span>
      <span title="Computed from offsets, so it includes transaction markers and records removed by compaction">${plural(topic.records, "record")}</span>
      <span>${size(topic.size)}</span>
      ${topic.rate != null && html`<span>${rate(topic.rate)} records/s</span>`}
      ${topic.records > 0 && html`<span>last record <${Ago} ms=${topic.last} /></span>`}
    </p>`}
    <${Problem} text=${failure || problem} /><${Warnings} of=${topic} />
    <${Tabs} current=${tab} items=${[
      ["records", "Records", to("records")],
      ["partitions", "Partitions", to("partitions")],
      ["groups", "Groups", to("groups")],
      ["settings", "Settings", to("settings")],
    ]} />
    ${tab === "records" && !(topic && topic.error) && html`<${Records} key=${round} parameters=${parameters} cluster=${cluster} />`}
    ${tab === "partitions" && isKnown && html`<${Partitions} topic=${topic} parameters=${parameters} />`}
    ${tab === "groups" && html`<${Groups} name=${name} />`}
    ${tab === "settings" && html`<${Settings} name=${name} />`}
    ${produce && html`<${Produce} key=${produce} parameters=${parameters} from=${produce} cluster=${cluster}
      onClose=${() => change("topic", parameters, { produce: null })} />`}`;
}

function MorePartitions({ count, onChange }) {
  const add = (event) => {
    event.preventDefault();
    onChange(Number(new FormData(event.currentTarget).get("count")));
  };
  return html`<form class="inline" onSubmit=${add}>
    <input name="count" type="number" min=${count + 1} value=${count + 1} aria-label="Number of partitions" />
    <button>Set partitions</button>
  </form>`;
}

const Partitions = ({ topic, parameters }) => html`<div class="scroll"><table>
    <thead><tr>
      <th class="number">Partition</th><th class="number">First offset</th><th class="number">Next offset</th>
      <th class="number">Records</th><th class="number">Leader</th><th>Replicas</th><th>In sync</th>
    </tr></thead>
    <tbody>${topic.rows.map((row) => html`<tr key=${row.index}>
      <td class="number">${row.index}</td>
      <td class="number">${number(row.start)}</td>
      <td class="number">${number(row.end)}</td>
      <td class="number">${row.end == null ? "" : number(row.end - row.start)}</td>
      <td class=${row.leader < 0 ? "number bad" : "number"}>${row.leader < 0 ? "none" : row.leader}</td>
      <td>${row.replicas.join(", ")}</td>
      <td class=${row.isr.length < row.replicas.length ? "bad" : ""}>${row.isr.join(", ")}</td>
    </tr>`)}</tbody>
  </table></div>
  <${Pager} offset=${topic.offset} shown=${topic.rows.length} total=${topic.partitions} step=${STEP}
    onChange=${(offset) => change("topic", parameters, { offset })} />`;

function Groups({ name }) {
  const [[page], problem] = useLive([api("groups", { topic: name })], 3000);
  if (problem || !page) return html`<${Problem} text=${problem} />`;
  return html`<${Warnings} of=${page} />${page.groups.length
    ? html`<${GroupTable} groups=${page.groups} />`
    : html`<${Empty}>No group has committed offsets in this topic.<//>`}`;
}

function Settings({ name }) {
  const [found, problem, reload] = useLoaded(api("topic/settings", { name }));
  const [search, setSearch] = useState("");
  const [failure, setFailure] = useState("");
  const set = async (setting, value) => {
    try {
      setFailure("");
      await send("/api/topic/settings", { name, settings: { [setting]: value } });
      reload();
    } catch (error) {
      setFailure(error.message);
    }
  };
  const rows = found ? found.settings.filter((row) => row.name.includes(search.trim().toLowerCase())) : [];
  return html`<div class="bar"><${Search} value=${search} placeholder="Find a setting" onChange=${setSearch} /></div>
    <${Problem} text=${failure || problem} />
    <div class="scroll"><table class="settings"><tbody>${rows.map((row) => html`<tr key=${row.name}>
      <td class=${row.own ? "own" : ""}><code>${row.name}</code><small>${row.documentation}</small></td>
      <td>
        <input aria-label=${row.name} value=${row.value || ""}
          onChange=${(event) => set(row.name, event.currentTarget.value.trim())} />
      </td>
      <td>${row.own && html`<button onClick=${() => set(row.name, null)}>Use the default</button>`}</td>
    </tr>`)}</tbody></table></div>`;
}
