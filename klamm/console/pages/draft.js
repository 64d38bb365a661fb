// A record in the dialog, and the request that sends it. What the user has not edited is sent as its original bytes.

import { pretty } from "./format.js";

const SCHEMA_KINDS = ["avro", "protobuf", "json schema"];
const FORMAT_OF_KIND = { bytes: "hex", internal: "base64" };
const EDITED = ["format", "text", "schema", "subject", "message"];

// A text area turns all line ends into \n.
const withNewlines = (text) => text.replace(/\r\n?/g, "\n");

// A key or value of an existing record. `raw`: its bytes in base64.
function editable(part, raw) {
  const { kind, text, schema, subject, message } = part;
  const shown = SCHEMA_KINDS.includes(kind)
    ? { format: "schema", text: pretty(text), schema, subject, message }
    : { format: FORMAT_OF_KIND[kind] || kind, text: kind === "internal" ? raw : withNewlines(text) };
  return { ...shown, original: { ...shown, raw, hasCrLf: text.includes("\r\n") && !/(^|[^\r])\n/.test(text) } };
}

function editableHeader([name, text], raw) {
  const bytes = raw === null ? null : Uint8Array.from(atob(raw), (character) => character.charCodeAt(0));
  const kind = bytes === null ? "null" : new TextDecoder().decode(bytes) === text && !/[\r\n]/.test(text) ? "text" : "bytes";
  const hex = () => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
  return { name, ...editable({ kind, text: kind === "bytes" ? hex() : text || "" }, raw) };
}

// `record`: a response of /api/record.
export const draftOf = (record) => ({
  key: editable(record.key, record.raw.key),
  value: editable(record.value, record.raw.value),
  headers: record.headers.map((header, index) => editableHeader(header, record.raw.headers[index][1])),
  originalPartition: String(record.partition),
  copies: 1,
});

// `choice`: an item of /api/topic/schemas.
export const withSchema = ({ id, subject, message, example }) =>
  ({ format: "schema", schema: id, subject, message: message || undefined, text: pretty(example || "") });

export function newDraft(schemas) {
  const first = ([choice]) => (choice ? withSchema(choice) : { format: "text", text: "" });
  return { key: first(schemas.key), value: first(schemas.value), headers: [], partition: "", copies: 1 };
}

export const isOriginal = (part) => Boolean(part.original) && EDITED.every((name) => part[name] === part.original[name]);

const isNumbered = (part, copies) => copies > 1 && part.text.includes("{{n}}");

// Unless the user has chosen a partition, a record that is sent again stays in its own only while its key is unchanged.
export const partitionOf = ({ partition, originalPartition, key, copies }) =>
  partition ?? (isOriginal(key) && !isNumbered(key, copies) ? originalPartition : "");

function sent(part, copies = 1) {
  const { format, text, schema, subject, message, original } = part;
  if (format === "null") return null;
  if (isOriginal(part) && !isNumbered(part, copies)) return { format: "base64", text: original.raw };
  if (format !== "schema") return { format, text: original?.hasCrLf ? text.replaceAll("\n", "\r\n") : text };
  const like = original?.format === "schema" ? original.raw : undefined;
  return { format, text, schema, subject: subject || undefined, message: message || undefined, like };
}

// An empty text in the field of the key stands for no key.
export function bodyOf(topic, draft) {
  const { key, value, headers } = draft;
  const [partition, copies] = [partitionOf(draft), Number(draft.copies) || 1];
  return {
    topic,
    key: key.format === "text" && !key.text && !isOriginal(key) ? null : sent(key, copies),
    value: sent(value, copies),
    headers: headers.filter((header) => header.name || header.text || header.original).map((header) => [header.name, sent(header)]),
    partition: partition === "" ? null : Number(partition),
    copies,
  };
}
