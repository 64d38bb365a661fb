// All groups with their lag.

import { address, api, change, useLive } from "./api.js";
import { lagText, number } from "./format.js";
import { CopyAs, Empty, Link, Pager, Problem, Search, Warnings } from "./parts.js";
import { curl, tool } from "./snippets.js";
import { html } from "./vendor/preact-htm.js";

const STEP = 100;

export function GroupsPage({ parameters, cluster }) {
  const { search, offset = 0 } = parameters;
  const path = api("groups", { search, offset, limit: STEP });
  const [[page], problem] = useLive([path]);
  const snippets = [
    ["curl", curl(path)],
    ["kafka-consumer-groups", tool("kafka-consumer-groups", cluster, "--list")],
  ];
  return html`<header class="head">
      <h1>Groups</h1><div class="actions"><${CopyAs} items=${snippets} /></div>
    </header>
    <div class="bar">
      <${Search} value=${search} placeholder="Find a group"
        onChange=${(text) => change("groups", parameters, { search: text, offset: null })} />
    </div>
    <${Problem} text=${problem} /><${Warnings} of=${page} />
    ${page && page.groups && (page.groups.length
      ? html`<${GroupTable} groups=${page.groups} />
        <${Pager} offset=${page.offset} shown=${page.groups.length} total=${page.total} step=${STEP}
          onChange=${(next) => change("groups", parameters, { offset: next })} />`
      : html`<${Empty}>${search ? "No group has this name." : "No consumer has joined a group yet."}<//>`)}`;
}

export const GroupTable = ({ groups }) => html`<div class="scroll"><table>
  <thead><tr>
    <th>Group</th><th>State</th><th class="number">Members</th><th class="number">Lag</th><th>Topics</th>
  </tr></thead>
  <tbody>${groups.map((group) => html`<tr key=${group.id}>
    <td class="name"><${Link} to=${address("group", { id: group.id })}>${group.id}<//>
      ${!["classic", "consumer", ""].includes(group.type) && html`<span class="tag">${group.type}</span>`}</td>
    <td><${State} state=${group.state} /></td>
    <td class="number">${number(group.members)}</td>
    <td class="number">${lagText(group)}</td>
    <td class="topics">${(group.topics || []).map((name) => html`<${Link} to=${address("topic", { name })}>${name}<//>`)}</td>
  </tr>`)}</tbody>
</table></div>`;

const BUSY = /Rebalance|Assigning|Reconciling/;

export const State = ({ state }) =>
  html`<span class=${BUSY.test(state) ? "state busy" : state === "Stable" ? "state good" : "state"}>${state}</span>`;
