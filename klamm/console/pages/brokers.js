// The nodes of the cluster, and one of them with its settings.

import { address, api, change, useLive } from "./api.js";
import { number, plural, size } from "./format.js";
import { Check, CopyAs, Empty, Link, Search, Status } from "./parts.js";
import { curl, shell, tool } from "./snippets.js";
import { html } from "./vendor/preact-htm.js";

const SOURCES = {
  DYNAMIC_BROKER_CONFIG: "dynamic, for this broker",
  DYNAMIC_DEFAULT_BROKER_CONFIG: "dynamic, for all brokers",
  STATIC_BROKER_CONFIG: "set at the start",
  DEFAULT_CONFIG: "default",
};
const STATES = { up: "state good", down: "state busy", stopping: "state busy", unreachable: "state busy", unknown: "state" };

export function BrokersPage() {
  const live = useLive(api("brokers"), 3000);
  const page = live.value;
  return html`<header class="head">
      <h1>Brokers</h1>
      <div class="actions"><${CopyAs} items=${[["curl", curl(api("brokers"))]]} /></div>
    </header>
    ${page?.nodes && html`<p class="facts">
      <span class="text">cluster ${page.cluster}</span>
      <span>${plural(page.partitions, "partition")}</span>
      ${page.leaderless > 0 && html`<span class="bad">${number(page.leaderless)} without a leader</span>`}
    </p>`}
    <${Status} of=${live} />
    ${page?.nodes && html`<${Nodes} nodes=${page.nodes} controller=${page.controller} isStale=${live.isStale} />`}`;
}

const Nodes = ({ nodes, controller, isStale }) => html`<div class="scroll"><table class="nodes">
  <thead><tr>
    <th>Node</th><th>State</th><th>Roles</th><th>Addresses</th><th>Rack</th>
    <th class="number">Partitions led</th><th class="number">Replicas</th><th class="number">Size</th>
  </tr></thead>
  <tbody>${nodes.map((node) => html`<tr key=${node.id}>
    <td>${node.roles.includes("broker") ? html`<${Link} to=${address("broker", { id: node.id })}>Broker ${node.id}<//>` : `Controller ${node.id}`}</td>
    <td><span class=${STATES[isStale ? "unknown" : node.state]}>${isStale ? "unknown" : node.state}</span></td>
    <td>${node.roles.join(", ")}${node.id === controller && html`<span class="tag active">active controller</span>`}</td>
    <td>${Object.entries(node.listeners).map(([name, at]) => html`<div>${at} <small>${name}</small></div>`)}</td>
    <td>${node.rack || "–"}</td>
    <td class="number">${number(node.leaders)}</td>
    <td class="number">${node.out_of_sync > 0 && html`<span class="tag bad">${number(node.out_of_sync)} out of sync</span>${" "}`}${number(node.replicas)}</td>
    <td class="number">${size(node.size)}</td>
  </tr>`)}</tbody>
</table></div>`;

export function BrokerPage({ parameters, cluster }) {
  const { id = "", search = "", set: isSetOnly } = parameters;
  const path = api("broker/settings", { id });
  const { value: page, isStale } = useLive(api("brokers"), 3000);
  const live = useLive(path, 3000);
  const loaded = live.value;
  const nodes = (page?.nodes || []).filter((node) => String(node.id) === id);
  const isSet = (row) => row.source !== "DEFAULT_CONFIG";
  const rows = (loaded?.settings || []).filter((row) => row.name.includes(search.trim().toLowerCase()) && (!isSetOnly || isSet(row)));
  const snippets = [
    ["curl", curl(path)],
    ["kafka-configs", tool("kafka-configs", cluster, `--describe --all --entity-type brokers --entity-name ${shell(id)}`)],
  ];
  return html`<header class="head">
      <h1 class="text">Broker ${id}</h1><div class="actions"><${CopyAs} items=${snippets} /></div>
    </header>
    ${nodes.length > 0 && html`<${Nodes} nodes=${nodes} controller=${page.controller} isStale=${isStale} />`}
    <div class="bar">
      <${Search} value=${search} placeholder="Find a setting" onChange=${(text) => change({ search: text })} />
      <${Check} value=${Boolean(isSetOnly)} onChange=${(isOn) => change({ set: isOn ? 1 : null })}>non-default only<//>
    </div>
    <${Status} of=${live} />
    ${loaded && !rows.length && html`<${Empty}>No setting matches.<//>`}
    ${rows.length > 0 && html`<div class="scroll"><table class="settings of-broker">
      <thead><tr><th>Setting</th><th>Value</th><th>Source</th></tr></thead>
      <tbody>${rows.map((row) => html`<tr key=${row.name}>
        <td class=${isSet(row) ? "own" : ""}><code>${row.name}</code><small>${row.documentation}</small></td>
        <td>${row.secret || !row.value
          ? html`<span class="null">${row.secret && isSet(row) ? "hidden" : row.value === "" ? "empty" : "none"}</span>`
          : html`<code>${row.value}</code>`}</td>
        <td>${SOURCES[row.source] || row.source}
          ${row.overrides.filter((other) => other.value !== null && other.value !== row.value).map((other) => html`<small>
            ${SOURCES[other.source]}: ${other.name !== row.name && `${other.name}=`}${other.value || "empty"}</small>`)}</td>
      </tr>`)}</tbody>
    </table></div>`}`;
}
