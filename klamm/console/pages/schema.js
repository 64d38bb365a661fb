// One subject: its versions, their differences, and a new version that is checked while it is typed.

import { address, ask, change, get, go, send, useLoaded, useResult } from "./api.js";
import { difference } from "./difference.js";
import { plural, pretty } from "./format.js";
import { Choice, Danger, Discard, Form, Outcome, Submit, useForm } from "./forms.js";
import { Copy, CopyAs, Dialog, Link, Problem, Select } from "./parts.js";
import { curl } from "./snippets.js";
import { Tree } from "./tree.js";
import { html } from "./vendor/preact-htm.js";

export const ROOT = "/api/registry";
export const EVERY_MS = 3000;
const LEVELS = ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];
const KINDS = [["AVRO", "Avro"], ["JSON", "JSON Schema"], ["PROTOBUF", "Protobuf"]];

const pathOf = (subject) => `${ROOT}/subjects/${encodeURIComponent(subject)}`;
const text = (found) => (found ? (found.schemaType === "PROTOBUF" ? found.schema : pretty(found.schema)) : "");
const problemOf = ({ error }, missing) => (error?.status === 404 ? missing : error?.message);

export function SchemaPage({ parameters }) {
  const { subject, compare, create } = parameters;
  const listed = useLoaded(`${pathOf(subject)}/versions`, EVERY_MS);
  const versions = listed.value ?? [];
  const version = parameters.version || versions.at(-1);
  const useVersion = (wanted) => useLoaded(wanted && listed.value ? `${pathOf(subject)}/versions/${encodeURIComponent(wanted)}` : null, EVERY_MS);
  const [chosen, other] = [useVersion(version), useVersion(compare)];
  const shown = chosen.value;
  return html`<header class="head">
      <h1 class="text">${subject}</h1>
      ${listed.value && html`<div class="actions">
        <${CopyAs} items=${[["curl", curl(`${pathOf(subject)}/versions/${version}`)]]} />
        <${Danger} title=${`Delete ${subject}?`} button="Delete the subject"
          loses=${`The subject and its ${plural(versions.length, "version")} are deleted, so serializers no longer find them. Existing records can still be decoded.`}
          act=${() => send(pathOf(subject), undefined, "DELETE").then(() => go(address("schemas")))}>Delete<//>
        <button class="main" disabled=${!shown} onClick=${() => change({ create: 1 })}>New version</button>
      </div>`}
    </header>
    <${Problem} text=${problemOf(listed, `There is no subject ${subject}. It may have been deleted.`) ||
      problemOf(chosen, `There is no version ${version} of this subject. Choose one below.`) || problemOf(other, `There is no version ${compare} to compare with.`)} />
    ${listed.value && html`<div class="bar">
      <nav class="versions">${versions.map((each) => html`<${Link} to=${address("schema", { subject, version: each, compare })}
        aria-current=${each === shown?.version ? "page" : null}>version ${each}<//>`)}</nav>
      ${versions.length > 1 && html`<${Select} label="Compare" value=${compare || ""} onChange=${(next) => change({ compare: next })}
        options=${[["", "compare with …"], ...versions.filter((each) => each !== shown?.version).map((each) => [String(each), `changes since ${each}`])]} />`}
      <span class="grow"></span>
      <${Level} subject=${subject} />
    </div>`}
    ${shown && html`<${Version} shown=${shown} other=${other.value} />`}
    ${create && shown && html`<${NewVersion} subject=${subject} base=${shown} onRegistered=${listed.reload} />`}`;
}

function Version({ shown, other }) {
  const line = ([sign, content]) => html`<span class=${sign === "+" ? "added" : sign === "-" ? "removed" : ""}>${`${sign} ${content}\n`}</span>`;
  return html`<p class="facts"><span>id ${shown.id}</span><span>${shown.schemaType || "AVRO"}</span>
      ${(shown.references || []).map((each) => html`<span>refers to <${Link} to=${address("schema", { subject: each.subject, version: each.version })}>${each.name}<//></span>`)}
      <${Copy} text=${shown.schema}>Copy<//></p>
    ${other
      ? html`<pre class="code">${difference(text(other), text(shown)).map(line)}</pre>`
      : shown.schemaType === "PROTOBUF" ? html`<pre class="code">${shown.schema}</pre>` : html`<div class="code"><${Tree} text=${shown.schema} /></div>`}`;
}

function Level({ subject }) {
  const path = `${ROOT}/config/${encodeURIComponent(subject)}`;
  const { value, reload } = useLoaded(`${path}?defaultToGlobal=true`, EVERY_MS);
  const form = useForm(`level ${subject}`, { level: value?.compatibilityLevel }, async ({ level }) => {
    await send(path, { compatibility: level }, "PUT");
    reload();
    return "Saved";
  });
  return value && html`<${Form} form=${form} class="inline">
    <label>compatibility <${Choice} form=${form} name="level" label="Compatibility" options=${LEVELS.map((each) => [each, each])} /></label>
    ${form.edits && html`<${Submit} form=${form}>Save<//><${Discard} form=${form} />`}
    <${Outcome} form=${form} />
  <//>`;
}

// The registry words its errors as Confluent's does, with the whole schema and Java's notation. This keeps the reasons.
export function reasonsIn(message) {
  const described = [...message.matchAll(/description:\s*(?:'(.*?)'|"(.*?)")(?:, additionalInfo|})/gs)].map(([, single, double]) => single ?? double);
  return described.length ? described : [message.replace(/^Invalid schema .*details: /s, "")];
}

const explained = ({ status, message }) => new Error([...(status === 422 ? ["This is not a valid schema."] : []), ...reasonsIn(message)].join("\n"));
const unless404 = (promise) => promise.catch((error) => (error.status === 404 ? null : Promise.reject(error)));

// Returns the reasons why registering would fail, or would not do what the form says.
async function objections(subject, isNew, body) {
  if (subject !== subject.trim()) return ["A subject must not begin or end with a space. No serializer would find it."];
  if (isNew && (await unless404(get(`${pathOf(subject)}/versions`)))) return [`The subject ${subject} exists already. To change its schema, open it and choose "New version".`];
  if (isNew || !body.schema.trim()) return []; // the registry only parses a subject's first schema when it is registered
  try {
    const same = await unless404(ask(pathOf(subject), body));
    if (same) return [`This is version ${same.version}, so there is nothing to register. Change the schema.`];
    const verdict = await ask(`${ROOT}/compatibility/subjects/${encodeURIComponent(subject)}/versions?verbose=true`, body);
    return verdict.is_compatible ? [] : ["Not compatible. Change the schema, or the subject's compatibility level.", ...reasonsIn(verdict.messages.join("\n"))];
  } catch (error) {
    throw explained(error);
  }
}

// `base` is the version to start from. Without one, the subject is new.
export function NewVersion({ subject = "", base, onRegistered }) {
  const form = useForm(`schema ${subject}`, { name: subject, kind: base?.schemaType || "AVRO", schema: text(base) }, async () => {
    const found = await objections(name, !base, body);
    if (found.length) throw new Error(found.join("\n"));
    await send(`${pathOf(name)}/versions`, body).catch((error) => Promise.reject(explained(error)));
    onRegistered?.();
    go(address("schema", { subject: name }), Boolean(base));
  });
  const { name, kind, schema } = form.draft;
  const body = { schema, schemaType: kind, references: base?.references };
  const check = useResult(name && !form.error ? JSON.stringify([name, body]) : null, () => objections(name, !base, body), { afterMs: 300 });
  return html`<${Dialog} title=${base ? `New version of ${subject}` : "New schema"} onClose=${() => change({ create: null })}>
    <${Form} form=${form}>
      ${!base && html`<div class="row">
        <label>Subject <input required placeholder="orders-value" ...${form.field("name")} /></label>
        <${Choice} form=${form} name="kind" label="Type" options=${KINDS} />
      </div>`}
      <textarea class="code" rows="18" required spellcheck="false" aria-label="Schema" ...${form.field("schema")}></textarea>
      <${Problem} text=${check.problem || check.value?.join("\n")} />
      ${base && check.value?.length === 0 && schema.trim() && html`<p class="done" role="status">Compatible</p>`}
      <${Outcome} form=${form} />
      <div class="actions"><${Discard} form=${form} /><${Submit} form=${form} disabled=${check.value?.length > 0}>Register<//></div>
    <//>
  <//>`;
}
