// The form that sends the records of a view, or a single record, to another topic.

import { ask, send } from "./api.js";
import { number, plural } from "./format.js";
import { Act, Choice, Discard, Form, Outcome, useForm } from "./forms.js";
import { shownText } from "./json.js";
import { Check, Dialog, Problem, Warnings } from "./parts.js";
import { html } from "./vendor/preact-htm.js";

const PARTITIONERS = [
  ["auto", "as the keys in the target topic show"],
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
 *   findings: { kind: string, text: string }[], incomplete?: string[], undecoded?: boolean }} Result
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

// A copy that stops midway is an error whose body is its result.
const resultOf = (/** @type {Promise<Result>} */ request) => request.catch((error) => (error.body.sources ? error.body : Promise.reject(error)));

// The source offsets that a stopped copy has left, by its source and target. Later previews and sends cover only these.
/** @type {Map<string, { source_offsets: string, partitioner: string }>} */
const rests = new Map();

/** @param {{ parameters: Record<string, string>, onClose: () => void }} properties */
export function CopyRecords({ parameters, onClose }) {
  const chosen = chosenBy(parameters);
  const id = `copy ${JSON.stringify(chosen)}`;
  const initial = { to: "", partitioner: "auto", keep_timestamps: false, ignore_undecoded: false };
  const form = useForm(id, initial, async ({ previewed, ...draft }, allowed) => {
    const body = { ...chosen, ...draft, to: draft.to.trim(), ...rests.get(restId), dry_run: !previewed };
    if (!previewed) return resultOf(ask("/api/records/copy", body));
    const ends = Object.fromEntries(previewed.sources.map((each) => [each.partition, each.end_offset]));
    const allow = [...previewed.findings.map((each) => each.kind), ...allowed];
    const sent = await resultOf(send("/api/records/copy", { ...body, ends, allow }));
    if (sent.error && sent.remaining_offsets) rests.set(restId, { source_offsets: sent.remaining_offsets, partitioner: sent.partitioner });
    else rests.delete(restId);
    return sent;
  }, { keeps: true });
  const restId = `${id} ${form.draft.to.trim()}`;
  /** @type {Result | undefined} */
  const result = form.outcome;
  const isRest = rests.has(restId);
  const canSend = result?.dry_run && result.records > 0 && (!result.error || result.incomplete);

  /** @param {{ previewed?: Result, ignore_undecoded?: boolean }} changes */
  function run(changes = {}) {
    form.set({ previewed: undefined, ...changes });
    form.submit();
  }

  const what = parameters.copy === "view" ? "all records of this view" : "this record";
  return html`<${Dialog} title=${`Send ${what} to a topic`} onClose=${onClose}>
    <${Form} form=${form} onSubmit=${() => run()}>
      <label>To topic <input required ...${form.field("to")} /></label>
      <div class="labelled">Partitioner <${Choice} form=${form} name="partitioner" label="Partitioner" options=${PARTITIONERS} /></div>
      <div class="labelled"><span /><${Check} value=${form.draft.keep_timestamps}
        onChange=${(/** @type {boolean} */ on) => form.set({ keep_timestamps: on })}>keep the timestamps<//></div>
      ${isRest && html`<p class="notice">A send to this topic has stopped midway, so only the remaining records are previewed and sent.
        ${" "}<${Act} class="plain link" onClick=${() => rests.delete(restId) && run()}>Start over<//></p>`}
      ${result ? html`<${Report} result=${result} />` : html`<${Outcome} form=${form} anyway="Send anyway" />`}
      ${result?.undecoded && html`<p>The filter can treat such records as the list does: as having no fields.
        ${" "}<${Act} onClick=${() => run({ ignore_undecoded: true })}>Preview with that<//></p>`}
      <div class="actions">
        <${Discard} form=${form} />
        <${Act} class=${canSend ? "" : "main"} disabled=${form.isBusy}>${isRest ? "Preview the rest" : "Preview"}<//>
        <${Act} class=${canSend ? "main" : ""} disabled=${!canSend} onClick=${() => run({ previewed: result })}>
          ${canSend && result.findings.length > 0 ? "Send anyway" : "Send"}<//>
      </div>
    <//>
  <//>`;
}

/** @param {{ result: Result }} properties */
function Report({ result }) {
  const error = result.incomplete ? null : result.error; // the findings have that text too
  const unfinished = result.dry_run ? [] : result.sources.filter((each) => each.next_offset < each.end_offset);
  const count = `${plural(result.records, "committed record")} ${result.dry_run ? "would be sent" : "sent"}`;
  const problems = [...(result.dry_run ? result.findings.map((each) => each.text) : []), error];
  return html`${problems.map((text) => html`<${Problem} text=${text} />`)}<${Warnings} texts=${result.warnings} />
    ${!(result.dry_run && error) && html`<p class=${result.dry_run || error ? "" : "done"} role="status">${count}. Partitioner: ${result.partitioner}.</p>`}
    ${result.unconfirmed > 0 && html`<p>${number(result.unconfirmed)} more may have been stored without a confirmation:
      ${" "}source offsets ${result.unconfirmed_offsets}.</p>`}
    ${unfinished.map((each) => html`<p>Partition ${each.partition} is still to do from offset ${each.next_offset}.
      ${each.sent_later > 0 && ` ${number(each.sent_later)} of these records are already sent.`}</p>`)}
    ${result.dry_run && result.records > 0 && html`<${Examples} rows=${result.examples} />`}`;
}

/** @param {{ rows: Example[] }} properties */
function Examples({ rows }) {
  const cell = (/** @type {Part} */ part) => html`<td class=${part.kind === "null" ? "null" : "text"}>
    ${part.kind === "null" ? "null" : shownText(part).slice(0, 60)}</td>`;
  return html`<div class="scroll short"><table>
    <thead><tr><th class="number">Partition</th><th class="number">Offset</th><th>Key</th><th>Value</th><th class="number">To partition</th></tr></thead>
    <tbody>${rows.map((row) => html`<tr>
      <td class="number">${row.partition}</td><td class="number">${number(row.offset)}</td>
      ${cell(row.key)}${cell(row.value)}<td class="number">${row.to_partition}</td>
    </tr>`)}</tbody>
  </table></div>`;
}
