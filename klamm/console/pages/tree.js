// JSON with colours and folds. Only what is unfolded is in the document, so large values stay fast.

import { number, plural } from "./format.js";
import { parse, readable } from "./json.js";
import { html, useMemo, useState } from "./vendor/preact-htm.js";

const LINES = 400;
const ITEMS = 200;
const DEPTH = 20;
const CHARACTERS = 1000;

// Unfold level by level, as long as there are at most `LINES` lines.
function unfold(root) {
  let left = LINES;
  let level = [root];
  for (let depth = 0; depth < DEPTH; depth++) {
    level = level.flatMap((node) => {
      const items = node.items ? node.items.slice(0, ITEMS) : [];
      if (!items.length || items.length > left) return [];
      left -= items.length + 1;
      node.isOpen = true;
      return items;
    });
  }
  return root;
}

export const colourOf = (json) => (json[0] === '"' ? "json-text" : /^[-\d]/.test(json) ? "json-number" : /^[[{]/.test(json) ? "" : "json-word");

// A long text is laid out only on request.
export function Long({ text, most = 50000 }) {
  const [isWhole, setWhole] = useState(false);
  if (isWhole || text.length <= most) return text;
  return html`${text.slice(0, most)}<button type="button" class="plain more" onClick=${() => setWhole(true)}>
    … show all ${number(text.length)} characters</button>`;
}

function Node({ text, node, comma }) {
  const [isOpen, setOpen] = useState(Boolean(node.isOpen));
  const [count, setCount] = useState(ITEMS);
  const name = node.name !== undefined && html`<span class="json-name">${readable(node.name)}</span>${": "}`;
  const { items } = node;
  if (!items) {
    const json = readable(text.slice(node.start, node.end));
    return html`<div>${name}<span class=${colourOf(json)}><${Long} text=${json} most=${CHARACTERS} /></span>${comma}</div>`;
  }
  const [first, last, word] = text[node.start] === "{" ? ["{", "}", "field"] : ["[", "]", "item"];
  if (!items.length) return html`<div>${name}${first}${last}${comma}</div>`;
  const toggle = () => setOpen(!isOpen);
  const label = `${isOpen ? "Fold" : "Unfold"} ${node.name || "the value"}`;
  const fold = html`<button type="button" class="plain fold" aria-expanded=${String(isOpen)} aria-label=${label} onClick=${toggle}></button>`;
  if (!isOpen) {
    return html`<div>${fold}${name}${first}<span class="more" onClick=${toggle}>${plural(items.length, word)}</span>${last}${comma}</div>`;
  }
  return html`<div>${fold}${name}${first}
    <div class="items">
      ${items.slice(0, count).map((item, index) => html`<${Node} text=${text} node=${item} comma=${index < items.length - 1 ? "," : ""} />`)}
      ${items.length > count && html`<button type="button" class="plain more" onClick=${() => setCount(count + 5 * ITEMS)}>
        … ${plural(items.length - count, `more ${word}`)}</button>`}
    </div>
    ${last}${comma}</div>`;
}

export function Tree({ text }) {
  const root = useMemo(() => unfold(parse(text) || { start: 0, end: text.length }), [text]);
  return html`<div class="json"><${Node} key=${text} text=${text} node=${root} comma="" /></div>`;
}
