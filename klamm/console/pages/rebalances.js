// Why groups rebalanced: who joined, left or timed out, how long it took, and who had the partitions before and after.

import { address, api, change, useLive } from "./api.js";
import { assignedText, duration } from "./format.js";
import { CopyAs, Empty, Link, offsetOf, Pager, Search, Status, Time, Warnings } from "./parts.js";
import { curl } from "./snippets.js";
import { html } from "./vendor/preact-htm.js";

const STEP = 20;

export function RebalancesPage({ parameters }) {
  const { search } = parameters;
  return html`<header class="head">
      <h1>Why did my group rebalance?</h1>
      <div class="actions"><${CopyAs} items=${[["curl", curl(api("rebalances", { search }))]]} /></div>
    </header>
    <div class="bar"><${Search} value=${search} placeholder="Find a group" onChange=${(text) => change({ search: text, offset: null })} /></div>
    <${Rebalances} search=${search} offset=${offsetOf(parameters)} />`;
}

export function Rebalances({ group, search, offset }) {
  const live = useLive(api("rebalances", { group, search, offset, limit: STEP }), 1000);
  const page = live.value;
  const none = group ? "No rebalance of this group" : search ? "No rebalance of a group with this name" : "No rebalance";
  return html`<${Status} of=${live} />
    ${page?.total === 0 && html`<${Empty}>${none} has been recorded. A broker's history begins when it starts.<//>`}
    ${page && html`<ol class="rebalances">${page.rebalances.map((each) => html`<${Rebalance} key=${each.id} rebalance=${each} isNamed=${!group} />`)}</ol>
      <${Warnings} texts=${offset + STEP >= page.total ? page.warnings : null} />
      <${Pager} offset=${page.offset} total=${page.total} step=${STEP} />`}`;
}

const OUTCOMES = {
  running: html`<span class="state busy">not complete</span>`,
  empty: "no members are left",
  interrupted: "interrupted: the group has been deleted, or has moved to another broker",
};

function Rebalance({ rebalance, isNamed }) {
  const { group, type, start, duration_ms: took, outcome, causes, epoch, steps, before, after } = rebalance;
  const span = Math.max(steps.at(-1)?.after_ms, 1);
  return html`<li data-group=${group}>
    <h2><${Time} ms=${start} />
      ${isNamed && html` <${Link} to=${address("group", { id: group, tab: "rebalances" })}>${group}<//>:`}
      ${" "}${causes.slice(0, 3).join("; ")}${causes.length > 3 && `; and ${causes.length - 3} more`}</h2>
    <p class="facts">
      <span>${OUTCOMES[outcome] || `took ${duration(took)}`}</span>
      <span>${type} group</span><span>${type === "classic" ? "generation" : "epoch"} ${epoch}</span>
    </p>
    <${Owners} title="Before" owners=${before} /><${Owners} title="After" owners=${after} />
    <details><summary class="plain dim">${steps.length} ${steps.length === 1 ? "step" : "steps"}</summary>
      <table class="steps"><tbody>${steps.map(({ after_ms: ms, text }) => html`<tr>
        <td class="number">+${duration(ms)}</td>
        <td class="line"><i style=${{ width: `${(100 * ms) / span}%` }}></i></td><td>${text}</td>
      </tr>`)}</tbody></table>
    </details>
  </li>`;
}

const Owners = ({ title, owners }) => owners?.length > 0 && html`<p class="holders" data-when=${title}><b>${title}</b>
  ${owners.map(({ member, name, assigned }) => html`<span data-member=${member} title=${member}><em>${name}</em>: ${assignedText(assigned) || "none"}</span>`)}</p>`;
