// The form that sends the records of a view, or a single record, to another topic.

import { reasonOf, send } from "./api.js";
import { number, plural } from "./format.js";
import { Check, Dialog, Problem, Select } from "./parts.js";
import { html, useState } from "./vendor/preact-htm.js";

const PARTITIONERS = [
  ["auto", "as the topic's records show"],
  ["java", "Java, kafka-python, franz-go, KafkaJS and Confluent's KafkaJS mode"],
  ["librdkafka", "librdkafka, Confluent's Python, Go and .NET clients"],
  ["sarama", "sarama"],
  ["same", "keep each record's partition"],
];

/**
 * @typedef {{ partition: number, next_offset: number, end_offset: number, sent_later: number }} Source
 * @typedef {{ kind: string, text: string }} Part
 * @typedef {{ partition: number, offset: number, to_partition: number, key: Part, value: Part }} Example
 * @typedef {{ records: number, unconfirmed: number, dry_run: boolean, partitioner: string, sources: Source[],
 *   unconfirmed_offsets: string, remaining_offsets: string, examples: Example[], warnings: string[], error: string | null,
 *   findings: { kind: string, text: string }[] }} Result
 */

/**
 * Returns the request fields that choose the records. `copy` is "view", or a record's id such as "2.15".
 * @param {Record<string, string>} parameters
 */
function chosenBy({ name, copy, start, partitions, filter, key_decoder, value_decoder }) {
  const common = { topic: name, key_decoder, value_decoder };
  if (copy === "view") return { ...common, start, partitions, filter };
  const [partition, offset] = copy.split(".");
  return { ...common, partitions: partition, start: `offset:${offset}`, ends: { [partition]: Number(offset) + 1 } };
}

/** @param {{ parameters: Record<string, string>, onClose: () => void }} properties */
export function CopyRecords({ parameters, onClose }) {
  const [form, setForm] = useState({ to: "", partitioner: "auto", keep_timestamps: false });
  const [state, setState] = useState({});
  /** @type {Result | undefined} */
  const result = state.result;
  const canSend = result?.dry_run && result.records > 0 && !result.error;
  const canResume = result?.error && !result.dry_run && result.remaining_offsets;

  /** @param {object} changes */
  function edit(changes) {
    setForm({ ...form, ...changes });
    setState({});
  }

  /** @param {{ dry_run: boolean, ends?: object, source_offsets?: string, partitioner?: string, allow?: string[] }} fields */
  async function request(fields) {
    setState({ isBusy: true });
    try {
      const body = { ...chosenBy(parameters), ...form, ...fields };
      setState({ result: await send("/api/records/copy", body), allowed: fields.allow });
    } catch (error) {
      const isInDoubt = error instanceof TypeError && !fields.dry_run;
      setState({ problem: reasonOf(error) + (isInDoubt ? ", so some records may have been sent" : "") });
    }
  }

  /** @param {Event} event */
  function preview(event) {
    event.preventDefault();
    request({ dry_run: true });
  }

  function sendPreviewed() {
    const ends = (result?.sources ?? []).map((each) => [each.partition, each.end_offset]);
    request({ dry_run: false, ends: Object.fromEntries(ends), allow: result?.findings.map((each) => each.kind) });
  }

  function sendRest() {
    const rest = { source_offsets: result?.remaining_offsets, partitioner: result?.partitioner };
    request({ dry_run: false, ...rest, allow: state.allowed });
  }

  const what = parameters.copy === "view" ? "all records of this view" : "this record";
  return html`<${Dialog} title=${`Send ${what} to a topic`} onClose=${onClose}>
    <form class="fields" onSubmit=${preview} inert=${Boolean(state.isBusy)}>
      <label>To topic <input required value=${form.to}
        onInput=${(/** @type {{ target: HTMLInputElement }} */ event) => edit({ to: event.target.value.trim() })} /></label>
      <div class="labelled">Partitioner <${Select} label="Partitioner" value=${form.partitioner} options=${PARTITIONERS}
        onChange=${(/** @type {string} */ partitioner) => edit({ partitioner })} /></div>
      <div class="labelled"><span /><${Check} value=${form.keep_timestamps}
        onChange=${(/** @type {boolean} */ on) => edit({ keep_timestamps: on })}>keep the timestamps<//></div>
      <${Problem} text=${state.problem} />
      ${state.isBusy && html`<p role="status">Working…</p>`}
      ${result && html`<${Outcome} result=${result} />`}
      <div class="actions">
        <button class=${canSend ? "" : "main"}>Preview</button>
        <button type="button" class=${canSend ? "main" : ""} disabled=${!canSend} onClick=${sendPreviewed}>
          ${canSend && result.findings.length > 0 ? "Send anyway" : "Send"}</button>
        ${canResume && html`<button type="button" class="main" onClick=${sendRest}>Send the rest</button>`}
      </div>
    </form>
  <//>`;
}

/** @param {{ result: Result }} properties */
function Outcome({ result }) {
  const isDone = !result.dry_run && !result.error;
  const unfinished = result.dry_run ? [] : result.sources.filter((each) => each.next_offset < each.end_offset);
  const count = `${plural(result.records, "committed record")} ${result.dry_run ? "would be sent" : "sent"}`;
  const problems = [...result.findings.map((each) => each.text), ...result.warnings, result.error];
  return html`${problems.map((text) => html`<${Problem} text=${text} />`)}
    <p class=${isDone ? "done" : ""} role="status">${count}, with the partitioner ${result.partitioner}.</p>
    ${result.unconfirmed > 0 && html`<p>${number(result.unconfirmed)} more may have been stored without a confirmation:
      source offsets ${result.unconfirmed_offsets}.</p>`}
    ${unfinished.map((each) => html`<p>Partition ${each.partition} is still to do from offset ${each.next_offset}.
      ${each.sent_later > 0 && ` ${number(each.sent_later)} of these records are already sent.`}</p>`)}
    ${result.dry_run && result.records > 0 && html`<${Examples} rows=${result.examples} />`}`;
}

/** @param {{ rows: Example[] }} properties */
function Examples({ rows }) {
  const cell = (/** @type {Part} */ part) => html`<td class=${part.kind === "null" ? "null" : "text"}>
    ${part.kind === "null" ? "null" : part.text.slice(0, 60)}</td>`;
  return html`<div class="scroll short"><table>
    <thead><tr><th class="number">Partition</th><th class="number">Offset</th><th>Key</th><th>Value</th><th class="number">To partition</th></tr></thead>
    <tbody>${rows.map((row) => html`<tr>
      <td class="number">${row.partition}</td><td class="number">${number(row.offset)}</td>
      ${cell(row.key)}${cell(row.value)}<td class="number">${row.to_partition}</td>
    </tr>`)}</tbody>
  </table></div>`;
}
