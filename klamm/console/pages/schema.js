// One subject: its versions, their differences, and a new version that is checked while it is typed.

import { address, change, go, send, useLoaded } from "./api.js";
import { difference } from "./difference.js";
import { pretty } from "./format.js";
import { Copy, CopyAs, Danger, Dialog, Link, Problem, Select } from "./parts.js";
import { curl } from "./snippets.js";
import { Tree } from "./tree.js";
import { html, useEffect, useState } from "./vendor/preact-htm.js";

const ROOT = "/api/registry";
const LEVELS = ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];
const KINDS = [["AVRO", "Avro"], ["JSON", "JSON Schema"], ["PROTOBUF", "Protobuf"]];

const pathOf = (subject) => `${ROOT}/subjects/${encodeURIComponent(subject)}`;
const text = (found) => (found ? (found.schemaType === "PROTOBUF" ? found.schema : pretty(found.schema)) : "");

export function SchemaPage({ parameters }) {
  const { subject, compare, create } = parameters;
  const [versions, problem, reload] = useLoaded(`${pathOf(subject)}/versions`);
  const version = Number(parameters.version) || (versions && versions[versions.length - 1]);
  const [shown] = useLoaded(version ? `${pathOf(subject)}/versions/${version}` : null);
  const [other] = useLoaded(compare ? `${pathOf(subject)}/versions/${compare}` : null);
  const [config, , reloadConfig] = useLoaded(`${ROOT}/config/${encodeURIComponent(subject)}?defaultToGlobal=true`);
  const [failure, setFailure] = useState("");
  const act = async (path, value, method, done) => {
    try {
      setFailure("");
      await send(path, value, method);
      done();
    } catch (error) {
      setFailure(error.message);
    }
  };
  const level = config && config.compatibilityLevel;
  const set = (changes) => change("schema", parameters, changes);
  return html`<header class="head">
      <h1 class="text">${subject}</h1>
      <div class="actions">
        <${CopyAs} items=${[["curl", curl(`${pathOf(subject)}/versions/${version || "latest"}`)]]} />
        <${Danger} question="Delete all versions?"
          onClick=${() => act(pathOf(subject), undefined, "DELETE", () => go(address("schemas")))}>Delete<//>
        <button class="main" onClick=${() => set({ create: 1 })}>New version</button>
      </div>
    </header>
    <${Problem} text=${failure || problem} />
    <div class="bar">
      <nav class="versions">${(versions || []).map((each) => html`<${Link} to=${address("schema", { subject, version: each, compare })}
        aria-current=${each === version ? "page" : null}>version ${each}<//>`)}</nav>
      ${versions && versions.length > 1 && html`<${Select} label="Compare" value=${compare || ""}
        options=${[["", "compare with …"], ...versions.filter((each) => each !== version).map((each) => [String(each), `changes since ${each}`])]}
        onChange=${(next) => set({ compare: next })} />`}
      <span class="grow"></span>
      ${level && html`<label>compatibility <${Select} label="Compatibility" value=${level} options=${LEVELS.map((each) => [each, each])}
        onChange=${(next) => act(`${ROOT}/config/${encodeURIComponent(subject)}`, { compatibility: next }, "PUT", reloadConfig)} /></label>`}
    </div>
    ${shown && html`<p class="facts"><span>id ${shown.id}</span><span>${shown.schemaType || "AVRO"}</span>
      ${(shown.references || []).map((each) => html`<span>refers to <${Link} to=${address("schema", each)}>${each.name}<//></span>`)}
      <${Copy} text=${shown.schema}>Copy<//></p>`}
    ${shown && (compare && other
      ? html`<pre class="code">${difference(text(other), text(shown)).map(([sign, line]) => html`<span class=${sign === "+" ? "added" : sign === "-" ? "removed" : ""}>${`${sign} ${line}\n`}</span>`)}</pre>`
      : shown.schemaType === "PROTOBUF" ? html`<pre class="code">${shown.schema}</pre>` : html`<div class="code"><${Tree} text=${shown.schema} /></div>`)}
    ${create && shown && html`<${NewVersion} subject=${subject} latest=${shown} onClose=${(isRegistered) => {
      set({ create: null, version: isRegistered ? null : parameters.version });
      reload();
    }} />`}`;
}

// `latest`: the schema to start from; without one the subject is new.
export function NewVersion({ subject, latest, onClose }) {
  const [name, setName] = useState(subject || "");
  const [kind, setKind] = useState((latest && latest.schemaType) || "AVRO");
  const [schema, setSchema] = useState(text(latest));
  const [check, setCheck] = useState({});
  const body = { schema, schemaType: kind, references: latest ? latest.references : undefined };
  useEffect(() => {
    if (!latest || !schema.trim()) return undefined;
    const timer = setTimeout(async () => {
      try {
        const path = `${ROOT}/compatibility/subjects/${encodeURIComponent(name)}/versions?verbose=true`;
        setCheck(await send(path, body));
      } catch (error) {
        setCheck({ problem: error.message });
      }
    }, 300);
    return () => clearTimeout(timer);
  }, [schema, kind]);
  const register = async (event) => {
    event.preventDefault();
    try {
      await send(`${pathOf(name)}/versions`, body);
      if (latest) onClose(true);
      else go(address("schema", { subject: name }));
    } catch (error) {
      setCheck({ problem: error.message });
    }
  };
  return html`<${Dialog} title=${latest ? `New version of ${subject}` : "New schema"} onClose=${() => onClose(false)}>
    <form class="fields" onSubmit=${register}>
      ${!latest && html`<div class="row">
        <label>Subject <input required placeholder="orders-value" value=${name} onInput=${(event) => setName(event.currentTarget.value)} /></label>
        <${Select} label="Type" value=${kind} options=${KINDS} onChange=${setKind} />
      </div>`}
      <textarea class="code" rows="18" required spellcheck="false" aria-label="Schema" value=${schema}
        onInput=${(event) => setSchema(event.currentTarget.value)}></textarea>
      <${Problem} text=${check.problem} />
      ${check.is_compatible === true && html`<p class="done" role="status">Compatible</p>`}
      ${check.is_compatible === false && html`<div class="problem" role="alert">Not compatible
        <ul>${(check.messages || []).map((message) => html`<li>${message}</li>`)}</ul></div>`}
      <div class="actions"><button class="main">Register</button></div>
    </form>
  <//>`;
}
