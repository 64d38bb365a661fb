// Parts that all pages share.

import { change, go, NO_CONNECTION } from "./api.js";
import { ago, exactTime, number, time } from "./format.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "./vendor/preact-htm.js";

export function Link({ to, children, ...rest }) {
  const follow = (event) => {
    if (event.defaultPrevented || event.button || event.metaKey || event.ctrlKey || event.shiftKey) return;
    event.preventDefault();
    go(to);
    scrollTo(0, 0);
  };
  return html`<a href=${to} onClick=${follow} ...${rest}>${children}</a>`;
}

export const Time = ({ ms }) => html`<time title=${exactTime(ms)}>${time(ms)}</time>`;

export const Ago = ({ ms }) => html`<time title=${exactTime(ms)}>${ms == null ? "–" : ago(ms)}</time>`;

// The API's messages are phrases. One that begins with a plain word becomes a sentence.
const sentence = (text) => text.replace(/^(the|a|an|there|no|this|it|partitions?|topic|broker|group|new) /, (word) => word[0].toUpperCase() + word.slice(1));

export const Problem = ({ text }) => (text ? html`<p class="problem" role="alert">${sentence(text)}</p>` : null);

export const Warnings = ({ texts, title }) =>
  (texts || []).map((text) => html`<p class="notice warning" role="status">${title && html`<b>${title}: </b>`}${title ? text : sentence(text)}</p>`);

// Marks a result of `useLive` that is missing, incomplete or out of date.
export function Status({ of: { value, problem, isStale, at } }) {
  const since = value && at ? `What you see is from ${time(at).slice(0, -4)}.` : "";
  const cause = problem === NO_CONNECTION ? "" : problem; // the page's banner says that
  return html`<${Problem} text=${problem && `${cause} ${since}`.trim()} />
    ${isStale && !problem && html`<${Warnings} texts=${[`The cluster is slow to answer, perhaps because a broker has failed. ${since}`]} />`}
    <${Warnings} title="Incomplete" texts=${value?.incomplete} />`;
}

const NAMED_KINDS = ["bytes", "base64", "short", "int", "long", "float", "double"];

// A number or bytes can look like a text, so they have the name of their kind.
export const Kind = ({ kind }) => (NAMED_KINDS.includes(kind) ? html`<span class="kind">${kind}</span>` : null);

export const Empty = ({ children }) => html`<p class="empty">${children}</p>`;

// A field for a part of the address. It reports its text when the user pauses or presses Enter, and keeps what is typed
// unless the address changes for another reason.
export function Search({ value = "", onChange, placeholder, wide, label, type = "search", ...rest }) {
  const [, setRound] = useState(0);
  const own = useRef({ given: value, reported: value, text: value }).current;
  own.onChange = onChange;
  if (value !== own.given && value !== own.reported) own.text = own.reported = value;
  own.given = value;
  useEffect(() => () => clearTimeout(own.timer), []);
  const report = () => {
    clearTimeout(own.timer);
    if (own.text === own.reported) return;
    own.reported = own.text;
    own.onChange(own.text);
  };
  const typed = (event) => {
    own.text = event.currentTarget.value;
    setRound((before) => before + 1);
    clearTimeout(own.timer);
    own.timer = setTimeout(report, 400);
  };
  return html`<input type=${type} class=${wide ? "search wide" : "search"} spellcheck="false" autocomplete="off"
    aria-label=${label || placeholder} placeholder=${placeholder} value=${own.text} onInput=${typed}
    onKeyDown=${(event) => event.key === "Enter" && report()} ...${rest} />`;
}

export const Select = ({ value, onChange, options, label }) => html`<select
  aria-label=${label}
  value=${value}
  onChange=${(event) => onChange(event.currentTarget.value)}
>
  ${options.map(([key, text]) => html`<option value=${key} selected=${key === value}>${text}</option>`)}
</select>`;

export const Check = ({ value, onChange, children }) => html`<label class="check">
  <input type="checkbox" checked=${value} onChange=${(event) => onChange(event.currentTarget.checked)} />
  ${children}
</label>`;

// A menu that closes after a click inside or outside. Its content exists only while it is open.
export function Menu({ title, children }) {
  const element = useRef(null);
  const [isOpen, setOpen] = useState(false);
  useEffect(() => {
    const close = (event) => {
      const menu = element.current;
      if (menu && menu.open && !event.composedPath().includes(menu)) menu.open = false;
    };
    document.addEventListener("click", close);
    return () => document.removeEventListener("click", close);
  }, []);
  return html`<details class="menu" ref=${element} ontoggle=${(event) => setOpen(event.currentTarget.open)}>
    <summary>${title}</summary>
    ${isOpen && html`<div onClick=${(event) => event.target.closest("[data-closes]") && (element.current.open = false)}>${children}</div>`}
  </details>`;
}

// Over HTTP, browsers have `navigator.clipboard` only for localhost.
async function toClipboard(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const write = (event) => {
    event.preventDefault();
    event.clipboardData.setData("text/plain", text);
  };
  document.addEventListener("copy", write, { once: true });
  return document.execCommand("copy");
}

export function Copy({ text, children }) {
  const [isDone, setDone] = useState(false);
  const copy = async () => {
    await toClipboard(text);
    setDone(true);
    setTimeout(() => setDone(false), 1200);
  };
  return html`<button type="button" onClick=${copy}>${isDone ? "Copied" : children}</button>`;
}

export const Snippets = ({ items }) => items.map(([name, text]) => html`<div class="snippet" title=${text.slice(0, 2000)}>
  <${Copy} text=${text}>${name}<//><code>${text.slice(0, 300)}</code>
</div>`);

// "As curl", "as Python" and so on: the same view from a program.
export const CopyAs = ({ items }) => html`<${Menu} title="Copy as"><${Snippets} items=${items} /><//>`;

// A dialog stays open while its form is being saved, so that the outcome is seen.
export function Dialog({ title, onClose, children, ...rest }) {
  const element = useRef(null);
  const hasFocus = useRef(false);
  useLayoutEffect(() => {
    element.current.showModal();
  }, []);
  useLayoutEffect(() => {
    const first = element.current.querySelector("form [autofocus]") || element.current.querySelector("form input, form textarea");
    if (first && !hasFocus.current) {
      if (first.tagName === "TEXTAREA") first.setSelectionRange(0, 0);
      first.focus();
      hasFocus.current = true;
    }
  });
  const close = () => {
    if (!element.current.querySelector("[aria-busy=true]")) onClose();
    else if (!element.current.open) element.current.showModal();
  };
  return html`<dialog ref=${element} onClose=${close} ...${rest}>
    <header>
      <h2>${title}</h2>
      <button class="plain" aria-label="Close" onClick=${close}>✕</button>
    </header>
    ${children}
  </dialog>`;
}

export const Tabs = ({ items, current }) => html`<nav class="tabs">
  ${items.map(([key, text, to]) => html`<${Link} to=${to} aria-current=${key === current ? "page" : null}>${text}<//>`)}
</nav>`;

// A table heading that sorts. `sort` is the present column, with a minus if it descends.
export function Sortable({ name, sort, onSort, kind, children }) {
  const isCurrent = sort === name || sort === `-${name}`;
  const next = sort === name ? `-${name}` : sort === `-${name}` ? name : kind ? `-${name}` : name;
  return html`<th class=${kind || ""} aria-sort=${!isCurrent ? null : sort === name ? "ascending" : "descending"}>
    <button class="plain" onClick=${() => onSort(next)}>
      ${children}${isCurrent ? (sort === name ? " ↑" : " ↓") : ""}
    </button>
  </th>`;
}

// The pager of all lists. With `hasMore`, further rows follow the `total` that is known. By default, the offset is in
// the address. If the list has shrunk below it, the pager goes to the last page.
export function Pager({ offset, total, step, hasMore, onChange = (next) => change({ offset: next || null }) }) {
  const last = Math.max(Math.ceil(total / step) - 1, 0) * step;
  const isBeyond = offset >= total && offset > 0 && !hasMore;
  useEffect(() => {
    if (isBeyond) onChange(last);
  }, [isBeyond, offset]);
  if (isBeyond || (total <= step && !offset && !hasMore)) return null;
  return html`<p class="pager">
    <button type="button" disabled=${!offset} onClick=${() => onChange(0)}>First</button>
    <button type="button" disabled=${!offset} onClick=${() => onChange(Math.max(offset - step, 0))}>Previous</button>
    <span>${offset < total ? `${number(offset + 1)} to ${number(Math.min(offset + step, total))} of ${number(total)}${hasMore ? " or more" : ""}` : "…"}</span>
    <button type="button" disabled=${offset >= total || (offset + step >= total && !hasMore)} onClick=${() => onChange(offset + step)}>Next</button>
    <button type="button" disabled=${offset >= last} onClick=${() => onChange(last)}>Last</button>
  </p>`;
}

const POINTING_MS = 2000;

// A live list holds still while the pointer moves over it, so that a click hits the row that it was aimed at.
// Returns whether that is so, and the handlers for the list's element.
export function usePointing() {
  const [isPointing, setPointing] = useState(false);
  const timer = useRef(0);
  const onPointerMove = () => {
    setPointing(true);
    clearTimeout(timer.current);
    timer.current = setTimeout(() => setPointing(false), POINTING_MS);
  };
  return [isPointing, { onPointerMove, onPointerLeave: () => setPointing(false) }];
}

export const offsetOf = (parameters) => Math.max(Math.trunc(Number(parameters.offset)) || 0, 0);

// A list that the page has as a whole. `draw` gets the rows of one page.
export function Paged({ rows, step = 100, draw }) {
  const [offset, setOffset] = useState(0);
  return html`${draw(rows.slice(offset, offset + step))}<${Pager} offset=${offset} total=${rows.length} step=${step} onChange=${setOffset} />`;
}

// The last values as a line.
export function Sparkline({ values }) {
  if (!values || values.length < 2) return null;
  const top = Math.max(...values, 1);
  const points = values.map((value, index) => `${(index * 60) / (values.length - 1)},${15 - (value * 14) / top}`);
  return html`<svg class="spark" viewBox="0 0 60 16" aria-hidden="true"><polyline points=${points.join(" ")} /></svg>`;
}
