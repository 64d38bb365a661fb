// Parts that all pages share.

import { go } from "./api.js";
import { ago, exactTime, time } from "./format.js";
import { html, useEffect, useRef, useState } from "./vendor/preact-htm.js";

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

export const Problem = ({ text }) => (text ? html`<p class="problem" role="alert">${text}</p>` : null);

// What a response of the API leaves out.
export const Warnings = ({ of }) => html`<${Problem} text=${of?.warnings?.join(". ")} />`;

const NAMED_KINDS = ["bytes", "base64", "short", "int", "long", "float", "double"];

// A number or bytes can look like a text, so they have the name of their kind.
export const Kind = ({ kind }) => (NAMED_KINDS.includes(kind) ? html`<span class="kind">${kind}</span>` : null);

export const Empty = ({ children }) => html`<p class="empty">${children}</p>`;

// A text field that reports its value when the user pauses or presses Enter.
export function Search({ value, onChange, placeholder, wide, label }) {
  const [text, setText] = useState(value || "");
  const timer = useRef(0);
  useEffect(() => setText(value || ""), [value]);
  useEffect(() => () => clearTimeout(timer.current), []);
  const latest = useRef(onChange); // the address may change during the pause
  latest.current = onChange;
  const report = (next) => (clearTimeout(timer.current), next !== (value || "") && latest.current(next));
  const typed = (event) => {
    const next = event.currentTarget.value;
    setText(next);
    clearTimeout(timer.current);
    timer.current = setTimeout(() => report(next), 400);
  };
  return html`<input
    type="search"
    class=${wide ? "search wide" : "search"}
    spellcheck="false"
    autocomplete="off"
    aria-label=${label || placeholder}
    placeholder=${placeholder}
    value=${text}
    onInput=${typed}
    onKeyDown=${(event) => event.key === "Enter" && report(event.currentTarget.value)}
  />`;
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

// A button for what cannot be undone: the second click does it.
export function Danger({ children, question, onClick }) {
  const [isAsking, setAsking] = useState(false);
  useEffect(() => {
    if (!isAsking) return undefined;
    const timer = setTimeout(() => setAsking(false), 4000);
    return () => clearTimeout(timer);
  }, [isAsking]);
  const clicked = () => {
    if (isAsking) onClick();
    setAsking(!isAsking);
  };
  return html`<button class=${isAsking ? "danger asking" : "danger"} onClick=${clicked}>
    ${isAsking ? question : children}
  </button>`;
}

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
  const write = (event) => (event.preventDefault(), event.clipboardData.setData("text/plain", text));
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

export function Dialog({ title, onClose, children }) {
  const element = useRef(null);
  const hasFocus = useRef(false);
  useEffect(() => {
    element.current.showModal();
  }, []);
  useEffect(() => {
    const first = element.current.querySelector("form [autofocus]") || element.current.querySelector("form input, form textarea");
    if (first && !hasFocus.current) {
      if (first.tagName === "TEXTAREA") first.setSelectionRange(0, 0);
      first.focus();
      hasFocus.current = true;
    }
  });
  return html`<dialog ref=${element} onClose=${onClose} onCancel=${onClose}>
    <header>
      <h2>${title}</h2>
      <button class="plain" aria-label="Close" onClick=${onClose}>✕</button>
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

export function Pager({ offset, shown, total, step, onChange }) {
  if (total <= shown && !offset) return null;
  return html`<p class="pager">
    <button disabled=${!offset} onClick=${() => onChange(Math.max(offset - step, 0))}>Previous</button>
    <span>${offset + 1} to ${offset + shown} of ${total.toLocaleString("en")}</span>
    <button disabled=${offset + shown >= total} onClick=${() => onChange(offset + step)}>Next</button>
  </p>`;
}

// The last values as a line.
export function Sparkline({ values }) {
  if (!values || values.length < 2) return null;
  const top = Math.max(...values, 1);
  const points = values.map((value, index) => `${(index * 60) / (values.length - 1)},${15 - (value * 14) / top}`);
  return html`<svg class="spark" viewBox="0 0 60 16" aria-hidden="true"><polyline points=${points.join(" ")} /></svg>`;
}
