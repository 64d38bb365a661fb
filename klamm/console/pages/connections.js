// Who is blocked, on what: all connections with their waiting requests.

import { address, api, change, useLive } from "./api.js";
import { duration, number, plural } from "./format.js";
import { CopyAs, Empty, Link, offsetOf, Pager, Search, Status } from "./parts.js";
import { curl } from "./snippets.js";
import { html } from "./vendor/preact-htm.js";

const STEP = 200;

export function ConnectionsPage({ parameters }) {
  const { search } = parameters;
  const path = api("connections", { search, offset: offsetOf(parameters), limit: STEP });
  const live = useLive(path, 500);
  const page = live.value;
  return html`<header class="head">
      <h1>Who is blocked, on what?</h1>
      <div class="actions"><${CopyAs} items=${[["curl", curl(path)]]} /></div>
    </header>
    <div class="bar">
      <${Search} value=${search} placeholder="Client, host or software"
        onChange=${(text) => change({ search: text, offset: null })} />
      ${page && html`<span class="dim">${plural(page.total, "connection")}, ${number(page.blocked)} blocked</span>`}
    </div>
    <${Status} of=${live} />
    ${page?.rebalances.map((each) => html`<${Rebalance} key=${each.group} rebalance=${each} />`)}
    ${page && (page.total
      ? html`<div class="scroll"><table class="connections">
          <thead><tr><th>Client</th><th>Waiting request</th><th class="number">For</th><th>Waits for</th><th class="number">Broker</th><th>Software</th><th>Address</th></tr></thead>
          <tbody>${page.connections.map((each) => html`<${Row} key=${`${each.broker} ${each.id}`} connection=${each} />`)}</tbody>
        </table></div>
        <${Pager} offset=${page.offset} total=${page.total} step=${STEP} />`
      : html`<${Empty}>${search ? "No connection matches." : "No client is connected."}<//>`)}`;
}

function Row({ connection }) {
  const { client, software, host, waiting, idle_ms: idle, apis, broker, listener } = connection;
  const lines = (text) => waiting.map((request) => html`<div>${text(request)}</div>`);
  return html`<tr class=${waiting.every((request) => request.long_poll) ? "dim" : ""} title=${`Requests so far: ${apis.join(", ")}`}>
    <td class="name">${client || html`<span class="null">no client id</span>`}</td>
    <td>${waiting.length ? lines((request) => request.api) : "none"}</td>
    <td class="number">${waiting.length ? lines((request) => duration(request.ms)) : `idle ${duration(idle)}`}</td>
    <td>${lines((request) => request.what || "–")}</td>
    <td class="number">${broker}</td>
    <td class="name">${software}</td>
    <td title=${`Listener ${listener}`}>${host}</td>
  </tr>`;
}

const Rebalance = ({ rebalance }) => html`<p class="notice">
  <${Link} to=${address("group", { id: rebalance.group, tab: "rebalances" })}>${rebalance.group}<//>
  ${" "}has been rebalancing for ${duration(rebalance.ms)} (timeout ${duration(rebalance.timeout_ms)}):
  ${" "}${rebalance.missing.length
    ? html`${rebalance.waiting.join(", ") || "nobody"} ${rebalance.waiting.length === 1 ? "waits" : "wait"} for
        <b> ${rebalance.missing.map(([member, client]) => client || member).join(", ")}</b>`
    : "waiting briefly for more members"}
</p>`;
