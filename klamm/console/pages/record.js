// One record: its key, value and headers, decoded or as bytes.

import { address, api, change, useLoaded } from "./api.js";
import { exactTime, hexDump, size } from "./format.js";
import { isJson } from "./json.js";
import { Copy, Kind, Link, Problem } from "./parts.js";
import { Mark, MARKS, useTransactions } from "./transactions.js";
import { Long, Tree } from "./tree.js";
import { html, useMemo, useState } from "./vendor/preact-htm.js";

// The path of the record that `id`, such as 2.15, names in the topic of an address.
export function recordPath({ name, key_decoder, value_decoder }, id) {
  const [partition, offset] = id.split(".");
  return api("record", { topic: name, partition, offset, key_decoder, value_decoder });
}

export function Detail({ id, parameters }) {
  const { value: record, problem } = useLoaded(recordPath(parameters, id));
  const [isRaw, setRaw] = useState(false);
  const stateOf = useTransactions(record ? [record] : []);
  if (!record) return html`<${Problem} text=${problem} />`;
  const state = stateOf(record);
  return html`<div class="record">
    <div class="head">
      <p class="facts">
        <span>partition ${record.partition}</span><span>offset ${record.offset}</span><span>${exactTime(record.timestamp)}</span>
      </p>
      <div class="actions">
        <button onClick=${() => setRaw(!isRaw)} aria-pressed=${isRaw}>${isRaw ? "Decoded" : "Bytes"}</button>
        ${record.value.kind !== "null" && html`<${Copy} text=${record.value.text}>Copy value<//>`}
        <button onClick=${() => change({ produce: id })}>Send again</button>
        <button onClick=${() => change({ copy: id })}>Send to topic…</button>
      </div>
    </div>
    ${MARKS[state] && html`<p><${Mark} state=${state} />${MARKS[state][1]}</p>`}
    <${Block} title="Key" part=${record.key} raw=${isRaw ? record.raw.key : null} />
    <${Block} title="Value" part=${record.value} raw=${isRaw ? record.raw.value : null} />
    ${record.headers.length > 0 && html`<section>
      <h3>Headers</h3>
      <table class="pairs"><tbody>${record.headers.map(([name, value], index) => html`<tr>
        <th>${name}</th>
        <td>${value !== null && !isRaw && html`<${Kind} kind=${record.header_kinds?.[index]} />`}${value === null ? html`<span class="null">null</span>` : isRaw ? html`<${Dump} raw=${record.raw.headers[index][1]} />` : value}</td>
      </tr>`)}</tbody></table>
    </section>`}
  </div>`;
}

const Dump = ({ raw }) => html`<pre class="dump"><${Long} text=${useMemo(() => hexDump(raw), [raw])} /></pre>`;

function Block({ title, part, raw }) {
  const isNull = part.kind === "null";
  const facts = [part.kind, part.message, !isNull && size(part.size)];
  const schema = address("schemas", { schema: part.schema, context: part.subject });
  return html`<section>
    <h3>${title} <small>${facts.filter(Boolean).join(", ")}
      ${part.schema != null && html`, <${Link} to=${schema}>schema ${part.schema}${part.subject && ` in ${part.subject}`}<//>`}</small></h3>
    <${Problem} text=${part.problem} />
    ${!isNull && (raw !== null
      ? html`<${Dump} raw=${raw} />`
      : isJson(part) ? html`<${Tree} text=${part.text} />` : html`<pre><${Long} text=${part.text} /></pre>`)}
  </section>`;
}
