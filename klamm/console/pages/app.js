// The frame of all pages.

import { AclsPage } from "./acls.js";
import { address, useAddress, useLive } from "./api.js";
import { BrokerPage, BrokersPage } from "./brokers.js";
import { ConnectionsPage } from "./connections.js";
import { isUtc, setUtc } from "./format.js";
import { Confirmation } from "./forms.js";
import { GroupPage } from "./group.js";
import { GroupsPage } from "./groups.js";
import { NowPage } from "./now.js";
import { Link } from "./parts.js";
import { RebalancesPage } from "./rebalances.js";
import { SchemaPage } from "./schema.js";
import { SchemasPage } from "./schemas.js";
import { server } from "./snippets.js";
import { TopicPage } from "./topic.js";
import { TopicsPage } from "./topics.js";
import { Component, html, render, useEffect, useState } from "./vendor/preact-htm.js";

// This version of Preact leaves a removed component linked to the last tree that had it, and htm caches parts of the first
// tree. From there, each row of a live list would keep the next one in memory. `__v.__` is the element's parent.
Component.prototype.componentWillUnmount = function unlink() {
  this.__v.__ = null;
};

const VIEWS = {
  topics: TopicsPage,
  topic: TopicPage,
  groups: GroupsPage,
  group: GroupPage,
  schemas: SchemasPage,
  schema: SchemaPage,
  brokers: BrokersPage,
  broker: BrokerPage,
  acls: AclsPage,
  now: NowPage,
  rebalances: RebalancesPage,
  connections: ConnectionsPage,
};
const MENU = [
  ["topics", "Topics"],
  ["groups", "Groups"],
  ["schemas", "Schemas"],
  ["brokers", "Brokers"],
  ["acls", "ACLs"],
  ["now", "Everything, now"],
  ["rebalances", "Rebalances"],
  ["connections", "Who is blocked?"],
];
const PARENTS = { topic: "topics", group: "groups", schema: "schemas", broker: "brokers" };

function App() {
  const [view, parameters] = useAddress();
  const live = useLive("/api/cluster", 3000);
  const cluster = live.value;
  const [isUtcShown, setShown] = useState(isUtc());
  const Page = VIEWS[view];
  const name = view === "broker" ? `Broker ${parameters.id}` : parameters.name || parameters.id || parameters.subject;
  useEffect(() => {
    const entry = MENU.find(([key]) => key === (PARENTS[view] || view));
    document.title = `${name || (entry ? entry[1] : view)} – klamm`;
  }, [view, name]);
  const changeTimes = () => {
    setUtc(!isUtcShown);
    setShown(!isUtcShown);
  };
  return html`<div class="frame">
    <aside>
      <${Link} class="brand" to=${address("topics")}>klamm<//>
      <nav>
        ${MENU.map(([key, text]) => {
          const isCurrent = (PARENTS[view] || view) === key;
          return html`<${Link} to=${address(key)} aria-current=${isCurrent ? "page" : null}>${text}<//>`;
        })}
      </nav>
      <footer>
        ${cluster && html`<span title=${`Cluster ${cluster.cluster}`}>Kafka ${cluster.kafka}</span>
          <span class="text">${server(cluster)}</span>`}
        <button class="plain" onClick=${changeTimes}>Times: ${isUtcShown ? "UTC" : "local"}</button>
      </footer>
    </aside>
    <main key=${`${view} ${name} ${isUtcShown}`} class=${live.problem ? "stale" : ""}>
      ${live.problem && html`<p class="banner" role="alert">This page is not up to date, and keeps trying to connect. ${live.problem}</p>`}
      ${!live.problem && cluster?.controller < 0 && html`<p class="banner" role="alert">The cluster has no active controller, so topics and
        leaders cannot change, and may be shown wrongly. Start a majority of the controllers.</p>`}
      ${Page
        ? html`<${Page} parameters=${parameters} cluster=${cluster} />`
        : html`<h1>There is no such page</h1><p><${Link} to=${address("topics")}>Topics<//></p>`}
    </main>
    <${Confirmation} />
  </div>`;
}

addEventListener("keydown", (event) => {
  const search = document.querySelector("main input[type=search]");
  if (event.key === "/" && search && !event.target.closest("input, textarea, select, dialog")) {
    event.preventDefault();
    search.focus();
    search.select();
  }
});

render(html`<${App} />`, document.body);
