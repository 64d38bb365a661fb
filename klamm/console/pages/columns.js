// Fields of records as columns. A column has the name that filters use: `value.customer.id`, `headers.trace`.

import { fields, find, isJson, parse, readable, unquoted } from "./json.js";
import { Check, Menu } from "./parts.js";
import { colourOf } from "./tree.js";
import { html } from "./vendor/preact-htm.js";

const SAMPLED = 100;
const OFFERED = 200;
const CHARACTERS = 300;

// In the address commas separate the names, so a comma in a name is doubly encoded.
export const columnsOf = (text) => (text ? text.split(",").map((name) => name.replace(/%2C|%25/g, decodeURIComponent)) : []);
export const columnsText = (names) => names.map((name) => name.replace(/[,%]/g, encodeURIComponent)).join(",");

const trees = new WeakMap();

function treeOf(part) {
  if (!trees.has(part)) trees.set(part, isJson(part) ? parse(part.text, part.cut) : null);
  return trees.get(part);
}

// A field as JSON, and a repeated header as an array; null if the record lacks it, undefined if the list has only the beginning of the value.
export function fieldOf(row, column) {
  const [, name, path] = /^(key|value|headers)(.*)$/s.exec(column) || [];
  if (name === "headers") {
    const values = row.headers.filter(([key]) => `.${key}` === path).map(([, value]) => value);
    return values.length ? JSON.stringify(values.length > 1 ? values : values[0]) : null;
  }
  const node = name ? find(treeOf(row[name]), path) : null;
  return node && row[name].text.slice(node.start, node.end);
}

export function Field({ row, column }) {
  const json = fieldOf(row, column);
  if (json === undefined) return html`<td class="field dim" title="This long value is truncated in the list. Open the record to see it.">?</td>`;
  if (json === null) return html`<td class="field"></td>`;
  const text = (json[0] === '"' && unquoted(json)) || readable(json);
  const shown = text.length > CHARACTERS ? `${text.slice(0, CHARACTERS)}…` : text;
  return html`<td class=${`field ${colourOf(json)}`} title=${shown}>${shown}</td>`;
}

function Choices({ rows, columns, onChange }) {
  const offered = new Set();
  const sample = rows.slice(0, SAMPLED);
  for (const name of ["key", "value"]) {
    for (const row of sample) for (const path of fields(treeOf(row[name]))) if (path) offered.add(name + path);
  }
  for (const row of sample) for (const [name] of row.headers) offered.add(`headers.${name}`);
  const names = [...new Set([...[...offered].slice(0, OFFERED), ...columns])];
  const add = (event) => {
    event.preventDefault();
    onChange([...new Set([...columns, event.currentTarget.elements.field.value])]);
    event.currentTarget.reset();
  };
  return html`<div class="choices">
      ${names.map((name) => html`<${Check} key=${name} value=${columns.includes(name)}
        onChange=${(isOn) => onChange(isOn ? [...columns, name] : columns.filter((other) => other !== name))}><code>${name}</code><//>`)}
      ${!names.length && html`<span class="dim">These records have no fields.</span>`}
    </div>
    <form class="row" onSubmit=${add}>
      <input name="field" class="grow" required pattern="(key|value|headers)[.\\[].+" aria-label="Another field" placeholder="value.items[0].sku" />
      <button>Add</button>
    </form>`;
}

export const Columns = (props) => html`<${Menu} title="Columns"><${Choices} ...${props} /><//>`;
