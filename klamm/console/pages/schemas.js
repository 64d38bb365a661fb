// The subjects of the Schema Registry.

import { address, change, query, useLoaded } from "./api.js";
import { number } from "./format.js";
import { CopyAs, Empty, Link, Problem, Search } from "./parts.js";
import { NewVersion } from "./schema.js";
import { curl } from "./snippets.js";
import { html } from "./vendor/preact-htm.js";

const SHOWN_MAX = 500;

export function SchemasPage({ parameters, cluster }) {
  const { search = "", schema, context, create } = parameters;
  const hasRegistry = !cluster || cluster.registry;
  const [subjects, problem] = useLoaded(hasRegistry ? "/api/registry/subjects" : null);
  const [named, missing] = useLoaded(schema ? `/api/registry/schemas/ids/${encodeURIComponent(schema)}/versions${query({ subject: context })}` : null);
  const set = (changes) => change("schemas", parameters, changes);
  if (!hasRegistry) {
    return html`<h1>Schemas</h1><${Empty}>The Schema Registry is not running. Start it with <code>klamm start --registry</code>.<//>`;
  }
  const found = (subjects || []).filter((name) => name.toLowerCase().includes(search.toLowerCase()));
  const rows = schema ? named || [] : found.slice(0, SHOWN_MAX).map((subject) => ({ subject }));
  return html`<header class="head">
      <h1>${schema ? `Schema ${schema}` : "Schemas"}</h1>
      <div class="actions">
        <${CopyAs} items=${[["curl", curl("/api/registry/subjects")]]} />
        <button class="main" onClick=${() => set({ create: 1 })}>New schema</button>
      </div>
    </header>
    <div class="bar">
      <${Search} value=${search} placeholder="Find a subject" onChange=${(text) => set({ search: text, schema: null, context: null })} />
    </div>
    <${Problem} text=${problem || missing} />
    ${rows.length > 0 && html`<div class="scroll"><table>
      <thead><tr><th>Subject</th>${schema && html`<th class="number">Version</th>`}</tr></thead>
      <tbody>${rows.map(({ subject, version }) => html`<tr key=${`${subject} ${version}`}>
        <td class="name"><${Link} to=${address("schema", { subject, version })}>${subject}<//></td>
        ${schema && html`<td class="number">${version}</td>`}
      </tr>`)}</tbody>
    </table></div>`}
    ${!schema && found.length > SHOWN_MAX && html`<p class="pager">${number(found.length - SHOWN_MAX)} more: narrow the search</p>`}
    ${subjects && !rows.length && html`<${Empty}>${search ? "No subject has this name." : "There are no schemas yet. Serializers register them."}<//>`}
    ${create && html`<${NewVersion} onClose=${() => set({ create: null })} />`}`;
}
