// The subjects of the Schema Registry.

import { address, change, query, useLoaded } from "./api.js";
import { CopyAs, Empty, Link, offsetOf, Pager, Problem, Search } from "./parts.js";
import { EVERY_MS, NewVersion, ROOT } from "./schema.js";
import { curl } from "./snippets.js";
import { html } from "./vendor/preact-htm.js";

const STEP = 200;

export function SchemasPage({ parameters, cluster }) {
  const { search = "", schema, context, create } = parameters;
  const path = schema ? `${ROOT}/schemas/ids/${encodeURIComponent(schema)}/versions${query({ subject: context })}` : `${ROOT}/subjects`;
  const { value, problem, error } = useLoaded(cluster?.registry === false ? null : path, EVERY_MS);
  if (cluster?.registry === false) {
    return html`<h1>Schemas</h1><${Empty}>The Schema Registry is not running. Start it with <code>klamm start --registry</code>.<//>`;
  }
  const rows = schema ? value : value?.filter((name) => name.toLowerCase().includes(search.toLowerCase())).map((subject) => ({ subject }));
  const offset = offsetOf(parameters);
  const none = schema ? "All subjects that had this schema have been deleted." : search ? "No subject has this name." : "There are no schemas yet. Serializers register them.";
  return html`<header class="head">
      <h1>${schema ? `Schema ${schema}` : "Schemas"}</h1>
      <div class="actions">
        <${CopyAs} items=${[["curl", curl(path)]]} />
        <button class="main" onClick=${() => change({ create: 1 })}>New schema</button>
      </div>
    </header>
    <div class="bar">
      <${Search} value=${search} placeholder="Find a subject" onChange=${(text) => change({ search: text, schema: null, context: null, offset: null })} />
    </div>
    <${Problem} text=${schema && error?.status === 404 ? `The registry has no schema ${schema}. It may have been deleted for good.` : problem} />
    ${rows?.length > 0 && html`<div class="scroll"><table>
      <thead><tr><th>Subject</th>${schema && html`<th class="number">Version</th>`}</tr></thead>
      <tbody>${rows.slice(offset, offset + STEP).map(({ subject, version }) => html`<tr key=${`${subject} ${version}`}>
        <td class="name"><${Link} to=${address("schema", { subject, version })}>${subject}<//></td>
        ${schema && html`<td class="number">${version}</td>`}
      </tr>`)}</tbody>
    </table></div>`}
    ${rows && html`<${Pager} offset=${offset} total=${rows.length} step=${STEP} />`}
    ${rows?.length === 0 && html`<${Empty}>${none}<//>`}
    ${create && html`<${NewVersion} />`}`;
}
