// One topic: its records, partitions, groups and settings.

import { address, api, change, go, send, useLive } from "./api.js";
import { Chart, useSamples } from "./chart.js";
import { atLeast, duration, number, plural, rate, size } from "./format.js";
import { Act, confirm, Danger, Discard, Form, Outcome, Submit, useForm } from "./forms.js";
import { GroupTable } from "./groups.js";
import { Ago, Empty, Menu, offsetOf, Pager, Search, Status, Tabs } from "./parts.js";
import { Produce } from "./produce.js";
import { Records } from "./records.js";
import { html } from "./vendor/preact-htm.js";

const STEP = 200;
const TABS = { records: "Records", partitions: "Partitions", groups: "Groups", settings: "Settings" };
const INTERNAL = {
  _schemas: "all schemas of the Schema Registry, without which encoded records cannot be read",
  __consumer_offsets: "all groups and their offsets",
  __transaction_state: "the state of all transactions",
  __share_group_state: "the progress of all share groups",
};

export function TopicPage({ parameters, cluster }) {
  const { name, tab = "records", produce } = parameters;
  const live = useLive(api("topic", { name, offset: tab === "partitions" && offsetOf(parameters), limit: STEP }));
  const topic = live.value;
  const samples = useSamples(topic?.id, live.at, topic?.rate);
  const to = (key) => address("topic", { ...parameters, tab: key === "records" ? null : key, offset: null, record: null });
  const isGone = live.problem && !live.isStale;
  return html`<header class="head">
      <h1 class="text">${name}</h1>
      <div class="actions">
        <${Menu} title="Change">${topic && html`<${Changes} topic=${topic} reload=${live.reload} />`}<//>
        <button class="main" disabled=${Boolean(isGone)} onClick=${() => change({ produce: 1 })}>Produce</button>
      </div>
    </header>
    <div class="summary">
      <p class="facts">${topic && html`
        <span>${plural(topic.partitions, "partition")}</span>
        <span title="Computed from offsets, so it includes transaction markers and records removed by compaction">${topic.unread ? `${atLeast(topic, number(topic.records))} records` : plural(topic.records, "record")}</span>
        <span title="It includes deleted records until their whole segment is removed">${atLeast(topic, size(topic.size))} stored</span>
        ${topic.records > 0 && html`<span>last record <${Ago} ms=${topic.last} /></span>`}`}
      </p>
      <${Chart} title="Records/s" verdict=${rate(topic?.rate)} samples=${samples} format=${rate} />
    </div>
    <${Tabs} current=${tab} items=${Object.entries(TABS).map(([key, text]) => [key, text, to(key)])} />
    <${Status} of=${live} />
    ${tab === "records" && !isGone && html`<${Records} parameters=${parameters} cluster=${cluster} />`}
    ${tab === "partitions" && topic && html`<${Partitions} topic=${topic} />`}
    ${tab === "groups" && !isGone && html`<${Groups} name=${name} offset=${offsetOf(parameters)} />`}
    ${tab === "settings" && !isGone && html`<${Settings} name=${name} search=${parameters.setting} />`}
    ${produce && html`<${Produce} key=${produce} parameters=${parameters} from=${produce} cluster=${cluster} onClose=${() => change({ produce: null })} />`}`;
}

function Changes({ topic, reload }) {
  const { name, partitions } = topic;
  const act = (action, body) => () => send(`/api/topic/${action}`, { name, ...body }).then(reload);
  const form = useForm(`partitions ${topic.id}`, { count: String(partitions + 1) });
  const grow = () => confirm({
    title: `Give ${name} ${plural(Number(form.draft.count), "partition")}?`,
    loses: `It has ${number(partitions)} now. Partitions cannot be removed again, and a key's new records may go to another partition than its old ones.`,
    button: "Add the partitions",
    act: () => act("partitions", { partitions: Number(form.draft.count) })().then(form.discard),
  });
  const holds = Object.hasOwn(INTERNAL, name) ? ` This internal topic holds ${INTERNAL[name]}.` : "";
  const records = `All records of ${name} are deleted for good (${number(topic.records)} at the moment)`;
  const word = holds && name;
  return html`<${Form} form=${form} class="inline" onSubmit=${grow}>
      <input type="number" required min=${partitions + 1} aria-label="Number of partitions" ...${form.field("count")} />
      <${Act}>Set partitions<//>
    <//>
    <${Danger} title=${`Empty ${name}?`} button="Delete all records" word=${word} act=${act("empty")}
      loses=${`${records}. Its settings and the groups' offsets stay.${holds}`}>Empty<//>
    <${Danger} title=${`Recreate ${name}?`} button="Delete and create again" word=${word} act=${act("recreate")}
      loses=${`${records}, and so are the groups' offsets in it. Its settings stay, and offsets start at 0 again.${holds}`}>Recreate<//>
    <${Danger} title=${`Delete ${name}?`} button="Delete the topic" word=${word} act=${() => act("delete")().then(() => go(address("topics")))}
      loses=${`${records}, and so are its settings and the groups' offsets in it.${holds}`}>Delete<//>`;
}

const Partitions = ({ topic }) => html`<div class="scroll"><table>
    <thead><tr>
      <th class="number">Partition</th><th class="number">First offset</th><th class="number">Next offset</th>
      <th class="number">Records</th><th class="number">Leader</th><th>Replicas</th><th>In sync</th>
    </tr></thead>
    <tbody>${topic.rows.map((row) => html`<tr key=${row.index}>
      <td class="number">${row.index}</td>
      <td class="number">${number(row.start)}</td>
      <td class="number">${number(row.end)}</td>
      <td class="number">${row.end == null ? "unknown" : number(row.end - row.start)}</td>
      <td class=${row.leader < 0 ? "number bad" : "number"}>${row.leader < 0 ? "none" : row.leader}</td>
      <td>${row.replicas.join(", ")}</td>
      <td class=${row.isr.length < row.replicas.length ? "bad" : ""}>${row.isr.join(", ")}</td>
    </tr>`)}</tbody>
  </table></div>
  <${Pager} offset=${topic.offset} total=${topic.partitions} step=${STEP} />`;

function Groups({ name, offset }) {
  const live = useLive(api("groups", { topic: name, offset, limit: STEP }), 3000);
  return html`<${Status} of=${live} />
    <${GroupTable} page=${live.value} step=${STEP} none="No group has committed offsets in this topic." />`;
}

function Settings({ name, search = "" }) {
  const live = useLive(api("topic/settings", { name }));
  // Rows keep their places when a setting gets a value of its own.
  const rows = (live.value?.settings || []).filter((row) => row.name.includes(search.trim().toLowerCase()));
  rows.sort((one, other) => one.name.localeCompare(other.name));
  const own = (live.value?.settings || []).filter((row) => row.own).map((row) => `${row.name}=${row.value}`);
  return html`<div class="bar">
      <${Search} value=${search} placeholder="Find a setting" onChange=${(text) => change({ setting: text })} />
      <span class="dim own-settings" title=${own.join("\n")}>${live.value && (own.join(", ") || "All settings have their defaults.")}</span>
    </div>
    <${Status} of=${live} />
    ${live.value && !rows.length && html`<${Empty}>No setting matches.<//>`}
    <div class="scroll"><table class="settings"><tbody>
      ${rows.map((row) => html`<${Setting} key=${row.name} topic=${name} row=${row} reload=${live.reload} />`)}
    </tbody></table></div>`;
}

function Setting({ topic, row, reload }) {
  const form = useForm(`setting ${topic} ${row.name}`, { text: row.value ?? "" }, async ({ text, isDefault }) => {
    await send("/api/topic/settings", { name: topic, settings: { [row.name]: isDefault ? null : text.trim() } });
    reload();
    return "Saved";
  });
  const save = (isDefault) => {
    if (!isDefault && !form.edits) return;
    form.set({ isDefault });
    form.submit();
  };
  const isLongTime = row.name.endsWith(".ms") && /^[1-9]\d{3,13}$/.test(form.draft.text);
  return html`<tr>
    <td class=${row.own ? "own" : ""}><code>${row.name}</code><small>${row.documentation}</small></td>
    <td><${Form} form=${form} class="inline" onSubmit=${() => save(false)} onKeyDown=${(event) => event.key === "Escape" && form.discard()}>
      <input aria-label=${row.name} ...${form.field("text")} />
      ${form.edits ? html`<${Submit} form=${form}>Save<//><${Discard} form=${form} />` : row.own && html`<${Act} onClick=${() => save(true)}>Use the default<//>`}
      ${isLongTime && html`<small>${duration(Number(form.draft.text))}</small>`}
      <${Outcome} form=${form} />
    <//></td>
  </tr>`;
}
