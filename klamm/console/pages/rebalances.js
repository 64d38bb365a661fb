// Why groups rebalanced: who joined, left or timed out, how long each took, and who had the partitions meanwhile.

import { address, api, change, useLive } from "./api.js";
import { duration } from "./format.js";
import { eventText } from "./now.js";
import { CopyAs, Empty, Link, Problem, Search, Time, Warnings } from "./parts.js";
import { curl } from "./snippets.js";
import { html } from "./vendor/preact-htm.js";

export function RebalancesPage({ parameters }) {
  const { group } = parameters;
  return html`<header class="head">
      <h1>Why did my group rebalance?</h1>
      <div class="actions"><${CopyAs} items=${[["curl", curl(api("rebalances", { group }))]]} /></div>
    </header>
    <div class="bar">
      <${Search} value=${group} placeholder="Group" onChange=${(text) => change("rebalances", parameters, { group: text })} />
    </div>
    <${Rebalances} group=${group} />`;
}

const CAUSES = ["join", "leave", "remove"];
const CAUSE_MS = 1000;

// Events in order become rebalances, each with what caused it and what followed.
export function rebalancesOf(events) {
  const found = [];
  const open = new Map();
  const loose = new Map();
  const members = new Map();
  for (const event of events) {
    let current = open.get(event.group);
    const causes = loose.get(event.group) || [];
    const present = members.get(event.group) || members.set(event.group, new Set()).get(event.group);
    if (event.kind === "join") present.add(event.member);
    else if (CAUSES.includes(event.kind)) present.delete(event.member);
    if (event.kind === "rebalance") {
      if (current) current.outcome ||= "superseded by the next rebalance";
      const recent = causes.filter((cause) => event.time - cause.time <= CAUSE_MS);
      current = { group: event.group, start: event.time, reason: event.text, holders: event.holders, events: recent, epoch: event.epoch };
      const leaving = recent.filter((cause) => cause.kind !== "join").map((cause) => cause.member);
      const isEmpty = leaving.length > 0 && !present.size && event.holders.every(({ member }) => leaving.includes(member));
      if (isEmpty) current.outcome = "no members are left";
      found.push(current);
      open.set(event.group, current);
      loose.set(event.group, []);
      continue;
    }
    if (CAUSES.includes(event.kind)) loose.set(event.group, [...causes, event]);
    if (!current) continue;
    if ((current.end || current.outcome) && CAUSES.includes(event.kind)) continue; // it may cause the next one
    current.events.push(event);
    if (event.kind === "generation") current.epoch = event.epoch;
    if (event.kind === "assign") current.end = event.time;
  }
  return found.reverse();
}

export function Rebalances({ group }) {
  const [[page], problem] = useLive([api("rebalances", { group })], 1000);
  if (problem || !page) return html`<${Problem} text=${problem} />`;
  const found = rebalancesOf(page.events);
  if (!found.length) {
    return html`<${Warnings} of=${page} /><${Empty}>${group ? "This group has not" : "No group has"} rebalanced since the broker started.<//>`;
  }
  return html`<${Warnings} of=${page} /><ol class="rebalances">${found.map((each) => html`<${Rebalance} key=${`${each.group} ${each.start}`} rebalance=${each} isNamed=${!group} />`)}</ol>`;
}

function Rebalance({ rebalance, isNamed }) {
  const { group, start, end, reason, events, holders, epoch, outcome } = rebalance;
  const last = Math.max(end || start, ...events.map((event) => event.time));
  const span = Math.max(last - start, 1);
  const causes = events.filter((event) => CAUSES.includes(event.kind) && event.time <= start);
  return html`<li>
    <h2><${Time} ms=${start} />
      ${isNamed && html` <${Link} to=${address("group", { id: group, tab: "rebalances" })}>${group}<//>`}
      ${" "}<span title=${reason}>${causes.length ? causes.map(eventText).join(", ") : reason}</span></h2>
    <p class="facts">
      <span>${end ? `took ${duration(end - start)}` : outcome || html`<span class="state busy">not complete</span>`}</span>
      ${epoch >= 0 && html`<span>generation ${epoch}</span>`}
    </p>
    <table class="steps"><tbody>${events.map((event) => html`<tr>
      <td class="number">${event.time > start ? `+${duration(event.time - start)}` : "0 ms"}</td>
      <td class="line"><i style=${{ width: `${(100 * Math.max(event.time - start, 0)) / span}%` }}></i></td>
      <td title=${event.member}>${eventText(event)}</td>
    </tr>`)}</tbody></table>
    <${Holders} title="Meanwhile" holders=${holders} none="No member owned partitions during the rebalance." />
    <${Holders} title="Now" holders=${events.filter((event) => event.kind === "assign").flatMap((event) => event.holders)} />
  </li>`;
}

function Holders({ title, holders, none }) {
  if (!holders.length) return none ? html`<p class="holders">${none}</p>` : null;
  const partitions = (assigned) =>
    Object.entries(assigned).map(([topic, indexes]) => `${topic} ${indexes.join(", ")}`).join("; ") || "none";
  return html`<p class="holders"><b>${title}</b>${holders.map((holder) => html`<span title=${holder.member}>
    ${holder.client || holder.member}: ${partitions(holder.assigned)}</span>`)}</p>`;
}
