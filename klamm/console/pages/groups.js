// All groups with their lag.

import { address, api, change, useLive } from "./api.js";
import { lagText, number } from "./format.js";
import { CopyAs, Empty, Link, offsetOf, Pager, Search, Status } from "./parts.js";
import { curl, tool } from "./snippets.js";
import { html } from "./vendor/preact-htm.js";

const STEP = 100;

export function GroupsPage({ parameters, cluster }) {
  const { search } = parameters;
  const path = api("groups", { search, offset: offsetOf(parameters), limit: STEP });
  const live = useLive(path);
  const snippets = [
    ["curl", curl(path)],
    ["kafka-consumer-groups", tool("kafka-consumer-groups", cluster, "--list")],
  ];
  return html`<header class="head">
      <h1>Groups</h1><div class="actions"><${CopyAs} items=${snippets} /></div>
    </header>
    <div class="bar">
      <${Search} value=${search} placeholder="Find a group"
        onChange=${(text) => change({ search: text, offset: null })} />
    </div>
    <${Status} of=${live} />
    <${GroupTable} page=${live.value} step=${STEP} none=${search ? "No group has this name." : "No consumer has joined a group yet."} />`;
}

export function GroupTable({ page, step, none }) {
  if (!page?.total) return page && !page.incomplete && html`<${Empty}>${none}<//>`;
  return html`<div class="scroll"><table class="groups">
      <thead><tr><th>Group</th><th>State</th><th class="number">Members</th><th class="number">Lag</th><th>Topics</th></tr></thead>
      <tbody>${page.groups.map((group) => html`<${Row} key=${group.id} group=${group} />`)}</tbody>
    </table></div>
    <${Pager} offset=${page.offset} total=${page.total} step=${step} />`;
}

function Row({ group }) {
  const { id, type, state, members, topics = [], topic_count: topicCount } = group;
  const to = address("group", { id });
  return html`<tr>
    <td class="name"><${Link} to=${to}>${id}<//>${!["classic", "consumer", ""].includes(type) && html`<span class="tag">${type}</span>`}</td>
    <td><${State} state=${state} /></td>
    <td class="number">${number(members)}</td>
    <td class="number">${lagText(group)}</td>
    <td class="topics">${topics.map((name) => html`<${Link} to=${address("topic", { name })}>${name}<//>${" "}`)}
      ${topicCount > topics.length && html`<${Link} class="dim" to=${to}>and ${number(topicCount - topics.length)} more<//>`}</td>
  </tr>`;
}

const BUSY = /Rebalance|Assigning|Reconciling/;

export const State = ({ state }) =>
  html`<span class=${BUSY.test(state) ? "state busy" : state === "Stable" ? "state good" : "state"}>${state}</span>`;
