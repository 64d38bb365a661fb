// Who may do what: the ACLs of the cluster.

import { api, change, send, useLive } from "./api.js";
import { Choice, Danger, Discard, Form, Outcome, Submit, useForm } from "./forms.js";
import { Check, CopyAs, Dialog, Empty, offsetOf, Pager, Search, Select, Status } from "./parts.js";
import { curl, curlPost, tool } from "./snippets.js";
import { html } from "./vendor/preact-htm.js";

const STEP = 200;
const CONFIGS = ["DESCRIBE_CONFIGS", "ALTER_CONFIGS"];
// The operations that have an effect on each type of resource.
const OPERATIONS = {
  TOPIC: ["READ", "WRITE", "CREATE", "DELETE", "DESCRIBE", "ALTER", ...CONFIGS, "ALL"],
  GROUP: ["READ", "DELETE", "DESCRIBE", ...CONFIGS, "ALL"],
  CLUSTER: ["CREATE", "DESCRIBE", "ALTER", ...CONFIGS, "CLUSTER_ACTION", "IDEMPOTENT_WRITE", "ALL"],
  TRANSACTIONAL_ID: ["WRITE", "DESCRIBE", "TWO_PHASE_COMMIT", "ALL"],
  DELEGATION_TOKEN: ["DESCRIBE", "ALL"],
  USER: ["CREATE_TOKENS", "DESCRIBE_TOKENS", "ALL"],
};
const words = (name) => name.toLowerCase().replaceAll("_", " ");
const TYPES = Object.keys(OPERATIONS).map((type) => [type, words(type)]);

export function AclsPage({ parameters, cluster }) {
  const { principal, resource, type = "", create } = parameters;
  const path = api("acls", { principal, name: resource, resource_type: type, offset: offsetOf(parameters), limit: STEP });
  const live = useLive(path);
  const { value: page, reload } = live;
  const set = (changes) => change({ offset: null, ...changes });
  if (page?.enabled === false) {
    return html`<h1>ACLs</h1><${Empty}>No authorizer is enabled, so all requests are allowed. To use ACLs, start klamm with
      ${" "}<code>--secure scram,acl</code>, or set <code>authorizer.class.name</code>.<//>`;
  }
  const isFiltered = principal || resource || type;
  const snippets = [["curl", curl(path)], ...(isFiltered ? [] : [["kafka-acls", tool("kafka-acls", cluster, "--list")]])];
  return html`<header class="head">
      <h1>ACLs</h1>
      <div class="actions">
        <${CopyAs} items=${snippets} />
        <button class="main" onClick=${() => change({ create: 1 })}>New ACL</button>
      </div>
    </header>
    <p class="facts">${page?.acls && html`
      <span>you are ${page.user}</span>
      <span class="text">super users: ${page.super_users.join(", ") || "none"}</span>
      <span>a resource without ACLs is open to ${page.open_by_default ? "everyone" : "super users only"}</span>`}
    </p>
    <div class="bar">
      <${Search} value=${principal} placeholder="Principal" onChange=${(text) => set({ principal: text })} />
      <${Select} label="Resources" value=${type} options=${[["", "all resources"], ...TYPES]} onChange=${(next) => set({ type: next })} />
      <${Search} value=${resource} placeholder="Resource name" onChange=${(text) => set({ resource: text })} />
    </div>
    <${Status} of=${live} />
    ${page?.acls && !page.total && html`<${Empty}>${isFiltered ? "No ACL matches." : "There are no ACLs yet."}<//>`}
    ${page?.total > 0 && html`<div class="scroll"><table class="acls">
        <thead><tr><th>Principal</th><th>Permission</th><th>Operation</th><th>Resource</th><th>Host</th><th></th></tr></thead>
        <tbody>${page.acls.map((acl) => html`<${Row} key=${JSON.stringify(acl)} acl=${acl} reload=${reload} />`)}</tbody>
      </table></div>
      <${Pager} offset=${page.offset} total=${page.total} step=${STEP} />`}
    ${create && html`<${NewAcl} isOpenByDefault=${page?.open_by_default} onClose=${() => change({ create: null })} onCreated=${reload} />`}`;
}

const lossOf = ({ principal, permission, operation, resource_type: type, pattern_type: pattern, name }) =>
  `This ACL ${permission === "DENY" ? "denies" : "allows"} ${principal} the operation ${operation} on ${
    pattern === "PREFIXED" ? `every ${words(type)} that begins with` : words(type)} ${name}. Its deletion takes effect at once.`;

const Row = ({ acl, reload }) => html`<tr>
  <td class="name">${acl.principal}</td>
  <td class=${acl.permission === "DENY" ? "bad" : "done"}>${words(acl.permission)}</td>
  <td>${words(acl.operation)}</td>
  <td class="name"><span class="dim">${words(acl.resource_type)}</span> ${acl.name}
    ${acl.pattern_type === "PREFIXED" ? html`<span class="tag">prefix</span>` : acl.name === "*" && html`<span class="tag">all</span>`}</td>
  <td>${acl.host === "*" ? html`<span class="dim">any host</span>` : acl.host}</td>
  <td class="number"><${Danger} title="Delete this ACL?" button="Delete the ACL" loses=${lossOf(acl)}
    act=${() => send("/api/acls/delete", { acls: [acl] }).then(reload)}>Delete<//></td>
</tr>`;

const NEW = { principal: "", permission: "ALLOW", resource_type: "TOPIC", pattern_type: "LITERAL", name: "", host: "*", checked: [] };

function NewAcl({ isOpenByDefault, onClose, onCreated }) {
  const form = useForm("new acl", NEW, async () => {
    await send("/api/acls", body);
    onClose();
    onCreated();
  });
  const { checked, ...fields } = form.draft;
  const setChecked = (operations) => form.set({ checked: operations });
  const input = (name, placeholder) => html`<input required spellcheck="false" placeholder=${placeholder} ...${form.field(name)} />`;
  const select = (name, label, options) => html`<${Choice} form=${form} name=${name} label=${label} options=${options} />`;
  const isCluster = fields.resource_type === "CLUSTER";
  const principal = fields.principal.trim();
  const common = {
    ...fields,
    ...(isCluster ? { name: "kafka-cluster", pattern_type: "LITERAL" } : { name: fields.name.trim() }),
    principal: principal.includes(":") ? principal : `User:${principal}`,
    host: fields.host.trim(),
  };
  const offered = OPERATIONS[fields.resource_type];
  const body = { acls: offered.filter((operation) => checked.includes(operation)).map((operation) => ({ ...common, operation })) };
  return html`<${Dialog} title="New ACL" onClose=${onClose}>
    <${Form} form=${form}>
      <label>Principal ${input("principal", "User:alice, or User:* for everyone")}</label>
      <label>Permission ${select("permission", "Permission", [["ALLOW", "allow"], ["DENY", "deny"]])}</label>
      <label>Resource ${select("resource_type", "Type of the resource", TYPES)}</label>
      ${!isCluster && html`
        <label>Match ${select("pattern_type", "Match", [["LITERAL", "this name"], ["PREFIXED", "all names with this prefix"]])}</label>
        <label>Name ${input("name", fields.pattern_type === "LITERAL" ? "orders, or * for all" : "orders-")}</label>`}
      <div class="labelled"><span>Operations</span><div class="row">${offered.map((operation) => html`<${Check} key=${operation}
        value=${checked.includes(operation)}
        onChange=${(isOn) => setChecked(isOn ? [...checked, operation] : checked.filter((other) => other !== operation))}>${words(operation)}<//>`)}
      </div></div>
      <label>Host ${input("host", "an IP address, or * for any")}</label>
      ${isOpenByDefault && html`<p class="notice">Once a resource has an ACL, only super users and principals that an ACL allows can access it.
        ${isCluster && " The console needs ALTER on the cluster."}</p>`}
      <${Outcome} form=${form} />
      <div class="actions">
        <${Discard} form=${form} />
        ${body.acls.length > 0 && html`<${CopyAs} items=${[["curl", curlPost("/api/acls", body)]]} />`}
        <${Submit} form=${form} disabled=${!body.acls.length}>Create<//>
      </div>
    <//>
  <//>`;
}
