// Sends records, new ones or an existing one again.

import { address, api, ask, send, useLoaded, useResult } from "./api.js";
import { bodyOf, draftOf, isOriginal, newDraft, partitionOf, withSchema } from "./draft.js";
import { number, plural } from "./format.js";
import { Act, Discard, Form, Outcome, Submit, useForm } from "./forms.js";
import { Dialog, Link, Menu, Problem, Select, Snippets } from "./parts.js";
import { recordPath } from "./record.js";
import { forProducing } from "./snippets.js";
import { html } from "./vendor/preact-htm.js";

const PLAIN = ["text", "json", "short", "int", "long", "float", "double", "uuid", "hex", "base64", "null"];
export const FORMATS = PLAIN.map((format) => [format, format === "json" || format === "uuid" ? format.toUpperCase() : format]);
const NO_SCHEMAS = { key: [], value: [] };

// `from`: the partition and offset of a record to send again, such as 2.15.
export function Produce({ parameters, from, cluster, onClose }) {
  const topic = parameters.name;
  const isAgain = from.includes(".");
  const { value: record, problem } = useLoaded(isAgain ? recordPath(parameters, from) : null);
  const { value: loaded, problem: failure } = useLoaded(api("topic/schemas", { name: topic }));
  const schemas = failure ? NO_SCHEMAS : loaded;
  const title = isAgain ? `Send ${topic}-${from.replace(".", " @")} again` : `Produce to ${topic}`;
  return html`<${Dialog} title=${title} onClose=${onClose}>
    ${schemas && (record || !isAgain)
      ? html`<${Draft} topic=${topic} record=${record} schemas=${schemas} cluster=${cluster}
          notice=${failure && `The schemas of this topic are not available: ${failure}`} />`
      : html`<div class="fields"><${Problem} text=${problem} /></div>`}
  <//>`;
}

function Draft({ topic, record, schemas, cluster, notice }) {
  const id = `produce ${topic} ${record ? [record.partition, record.offset, record.timestamp] : ""}`;
  const form = useForm(id, record ? draftOf(record) : newDraft(schemas), async (draft, allow) => {
    const sent = await send("/api/records", { ...bodyOf(topic, draft), allow });
    return html`${sent.count > 1 ? `${plural(sent.count, "record")} sent, the last one` : "Sent"} to${" "}
      <${Link} to=${address("topic", { name: topic, record: `${sent.partition}.${sent.offset}` })}>partition ${sent.partition} at offset ${number(sent.offset)}<//>`;
  }, { keeps: true });
  const { draft, set } = form;
  const body = bodyOf(topic, draft);
  return html`<${Form} form=${form}
    onKeyDown=${(event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) && event.currentTarget.requestSubmit()}>
    ${notice && html`<p class="notice">${notice}</p>`}
    <${Part} title="Key" part=${draft.key} choices=${schemas.key} cluster=${cluster} onChange=${(key) => set({ key })} />
    <${Part} title="Value" part=${draft.value} choices=${schemas.value} cluster=${cluster} onChange=${(value) => set({ value })} />
    <${Headers} headers=${draft.headers} onChange=${(headers) => set({ headers })} />
    <div class="row">
      <label>Partition <input type="number" min="0" placeholder="by key" ...${form.field("partition")} value=${partitionOf(draft)} /></label>
      <label>Copies <input type="number" min="1" max="100000" ...${form.field("copies")} /></label>
      ${body.copies > 1 && html`<small>{{n}} in the key or value is replaced by each copy's number</small>`}
    </div>
    <${Outcome} form=${form} anyway="Send anyway" />
    <div class="actions">
      <${Discard} form=${form} />
      ${form.isSaved && html`<${Act} onClick=${() => form.submit({ again: true })}>Send it once more<//>`}
      <${Menu} title="Copy as"><${Encoded} body=${body} cluster=${cluster} /><//>
      <${Submit} form=${form}>Send<//>
    </div>
  <//>`;
}

// Commands for the bytes that the console would send.
function Encoded({ body, cluster }) {
  const { value, problem } = useResult(JSON.stringify(body), (signal) => ask("/api/records/encode", body, signal));
  if (problem) return html`<${Problem} text=${problem} />`;
  return value ? html`<${Snippets} items=${forProducing(cluster, body, value)} />` : html`<span class="dim">Encoding …</span>`;
}

const KINDS = { avro: "Avro", protobuf: "Protobuf", json: "JSON Schema", "json schema": "JSON Schema" };
const nameOf = ({ subject, version, kind, message }) => `${message ? `${message} of ` : ""}${subject} v${version} (${KINDS[kind.toLowerCase()] || kind})`;
// A record names only the context of its schema, and a choice the whole subject.
const contextOf = (subject) => /^:\.[^:]+:/.exec(subject || "")?.[0] || "";
const isChosen = (part, { id, subject, message }) =>
  part.schema === id && (part.message || null) === message && contextOf(part.subject) === contextOf(subject);

// `choices`: the schemas of the topic.
function Part({ title, part, choices, cluster, onChange }) {
  const isKey = title === "Key";
  const hasSchema = part.format === "schema";
  const index = hasSchema && !part.isById ? choices.findIndex((choice) => isChosen(part, choice)) : -1;
  const example = index < 0 ? null : withSchema(choices[index]).text;
  const options = [
    ...choices.map((choice, at) => [String(at), nameOf(choice)]),
    ...(hasSchema || cluster?.registry ? [["schema", "schema by id"]] : []),
    ...FORMATS,
  ];
  const choose = (format) => {
    const next = choices[format] ? withSchema(choices[format]) : { format, text: format === "schema" ? part.text : "" };
    const isTyped = part.text && (part.text !== example || part.original);
    onChange({ ...part, ...next, isById: format === "schema", text: isTyped ? part.text : next.text });
  };
  const field = (name, label, rest) => html`<input aria-label=${`${label} of the ${title.toLowerCase()}`} value=${part[name] ?? ""} ...${rest}
    onInput=${({ currentTarget: { value } }) => onChange({ ...part, isById: true, [name]: value && name === "schema" ? Number(value) : value || undefined })} />`;
  const rows = Math.min(Math.max(part.text.split("\n", 15).length, isKey ? 1 : 8), isKey ? 5 : 15);
  return html`<div class="part">
    <div class="row">
      <span>${title}</span>
      <${Select} label=${`Format of the ${title.toLowerCase()}`} value=${index < 0 ? part.format : String(index)} options=${options} onChange=${choose} />
      ${hasSchema && index < 0 && html`
        ${field("schema", "Schema id", { type: "number", min: 0, required: true, placeholder: "id" })}
        ${field("message", "Protobuf message", { placeholder: "Protobuf message" })}
        ${field("subject", "Subject or context", { placeholder: "subject or context" })}`}
      ${example && example !== part.text && html`<button type="button" onClick=${() => onChange({ ...part, text: example })}>Example</button>`}
      ${isOriginal(part) && html`<small>the original bytes</small>`}
    </div>
    ${part.format !== "null" && html`<textarea rows=${rows} spellcheck="false" aria-label=${title} autofocus=${!isKey}
      placeholder=${isKey && part.format === "text" && !isOriginal(part) ? "no key" : ""}
      value=${part.text} onInput=${(event) => onChange({ ...part, text: event.currentTarget.value })}></textarea>`}
  </div>`;
}

function Headers({ headers, onChange }) {
  const set = (index, changes) => onChange(headers.map((header, at) => (at === index ? { ...header, ...changes } : header)));
  return html`<div class="part">
    <div class="row"><span>Headers</span>
      <button type="button" onClick=${() => onChange([...headers, { name: "", format: "text", text: "" }])}>Add</button></div>
    ${headers.map(({ name, format, text }, index) => html`<div class="row header">
      <input aria-label="Name of the header" placeholder="name" value=${name} onInput=${(event) => set(index, { name: event.currentTarget.value })} />
      <input class="grow" aria-label="Value of the header" placeholder=${format === "null" ? "null" : "value"} value=${format === "null" ? "" : text}
        onInput=${(event) => set(index, { format: format === "null" ? "text" : format, text: event.currentTarget.value })} />
      <${Select} label="Format of the header" value=${format} options=${FORMATS} onChange=${(next) => set(index, { format: next })} />
      <button type="button" class="plain" aria-label="Remove the header"
        onClick=${() => onChange(headers.filter((_, at) => at !== index))}>✕</button>
    </div>`)}
  </div>`;
}
