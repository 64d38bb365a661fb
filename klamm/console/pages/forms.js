// Everything that changes the cluster goes through a form, and everything that cannot be undone through `confirm`.
//
// A form owns its draft from the first key, so no refresh touches it. The draft and the outcome outlive a closed dialog
// and a visit to another page. A draft is saved only by an explicit act, and only once.

import { shared } from "./api.js";
import { Dialog, Problem, Select } from "./parts.js";
import { html, useEffect, useState } from "./vendor/preact-htm.js";

const forms = new Map();

// `id` names the form, and `initial` has the values of its fields until the first edit.
// `save(draft, allow)` makes the change, and returns the outcome. `allow` has the kinds of findings that the user has
// overridden. Afterwards the draft is dropped, unless the form `keeps` it as the start of the next one.
// A form that closes itself returns no outcome, and begins anew.
export function useForm(id, initial, save, { keeps = false } = {}) {
  if (!forms.has(id)) forms.set(id, shared({}));
  const store = forms.get(id);
  const state = store.use();
  // An outcome that has been seen is forgotten with the form. One that arrives later waits for the next visit.
  useEffect(() => () => store.value.isSaved && store.set({}), [store]);
  const draftOf = ({ edits }) => edits ?? initial;

  async function submit({ allow = [], again = false } = {}) {
    const { edits, isBusy, isSaved } = store.value;
    if (isBusy || (isSaved && !again)) return;
    store.set({ edits, isBusy: true });
    try {
      const outcome = await save(draftOf({ edits }), allow);
      store.set(outcome === undefined ? {} : { edits: keeps ? edits : undefined, outcome, isSaved: true });
    } catch (error) {
      store.set({ edits, error, allowed: allow });
    }
  }

  const set = (changes) => store.value.isBusy || store.set({ edits: { ...draftOf(store.value), ...changes } });
  const draft = draftOf(state);
  return {
    ...state,
    draft,
    set,
    submit,
    discard: () => store.value.isBusy || store.set({}),
    // The properties of an input for a field.
    field: (name) => ({ value: draft[name], readOnly: Boolean(state.isBusy), onInput: (event) => set({ [name]: event.currentTarget.value }) }),
  };
}

export function Form({ form, onSubmit = form.submit, children, ...rest }) {
  const submit = (event) => {
    event.preventDefault();
    onSubmit();
  };
  return html`<form class="fields" autocomplete="off" aria-busy=${String(Boolean(form.isBusy))} onSubmit=${submit} ...${rest}>${children}</form>`;
}

export const Choice = ({ form, name, ...rest }) => html`<${Select} value=${form.draft[name]} onChange=${(value) => form.set({ [name]: value })} ...${rest} />`;

// A button that changes something. It ignores the second click of a double click, which may have been aimed at
// something else. Without `onClick`, it submits its form.
export function Act({ onClick, children, ...rest }) {
  const clicked = (event) => (event.detail > 1 ? event.preventDefault() : onClick?.());
  return html`<button type=${onClick ? "button" : "submit"} onClick=${clicked} ...${rest}>${children}</button>`;
}

export const Submit = ({ form, disabled, children, ...rest }) =>
  html`<${Act} class="main" disabled=${Boolean(disabled || form.isBusy || form.isSaved)} ...${rest}>${children}<//>`;

export const Discard = ({ form }) =>
  form.edits && !form.isSaved ? html`<${Act} class="plain dim" disabled=${form.isBusy} onClick=${form.discard}>Discard<//>` : null;

// The outcome of a form, to be placed beside its button. A refusal has its way out, a button named `anyway`.
export function Outcome({ form, anyway = "Go on anyway" }) {
  if (form.isBusy) return html`<p class="dim" role="status">Working…</p>`;
  if (form.isSaved) return html`<p class="done" role="status">${form.outcome}</p>`;
  const findings = form.error?.body?.findings;
  if (!findings?.length) return html`<${Problem} text=${form.error?.message} />`;
  const allow = [...form.allowed, ...findings.map(({ kind }) => kind)];
  return html`<div class="refusal">
    ${findings.map(({ text }) => html`<${Problem} text=${text} />`)}
    <p>Nothing has been done. <${Act} onClick=${() => form.submit({ allow })}>${anyway}<//></p>
  </div>`;
}

// --- confirmations

const question = shared(null);
const UNANSWERABLE_MS = 600;

// Asks before `act` is called. `loses` says what is lost, and `button` names the act. With a `word`, the user must type it.
export const confirm = (asked) => question.set({ ...asked, id: `confirm ${Math.random()}` });

export function Confirmation() {
  const asked = question.use();
  return asked && html`<${Question} key=${asked.id} ...${asked} />`;
}

function Question({ id, title, loses, button, word = "", act }) {
  const close = () => {
    forms.delete(id);
    question.set(null);
  };
  const form = useForm(id, { word: "" }, () => act().then(close));
  // A double tap on a touch screen does not always count as a double click.
  const [isReady, setReady] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => setReady(true), UNANSWERABLE_MS);
    return () => clearTimeout(timer);
  }, []);
  return html`<${Dialog} title=${title} role="alertdialog" onClose=${close}>
    <${Form} form=${form}>
      <p class="text">${loses}</p>
      ${word && html`<label>Type ${word} <input autofocus ...${form.field("word")} /></label>`}
      <${Outcome} form=${form} />
      <div class="actions">
        <${Act} autofocus=${!word} disabled=${form.isBusy} onClick=${close}>Cancel<//>
        <${Submit} form=${form} class="destroy" disabled=${!isReady || form.draft.word !== word}>${button}<//>
      </div>
    <//>
  <//>`;
}

// A button that opens a confirmation.
export const Danger = ({ children, ...asked }) => html`<${Act} class="danger" data-closes onClick=${() => confirm(asked)}>${children}<//>`;
