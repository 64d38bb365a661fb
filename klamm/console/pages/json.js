// JSON as a tree of places in its text. Nothing is converted, so numbers keep their digits and members their order.

const WORD = /[^\s,:\]}]+/y;

// The index after the text that begins at `start`; -1 if it has no end.
function textEnd(text, start) {
  for (let at = text.indexOf('"', start + 1); at >= 0; at = text.indexOf('"', at + 1)) {
    let before = at - 1;
    while (text[before] === "\\") before--;
    if ((at - before) % 2) return at + 1;
  }
  return -1;
}

function scalarEnd(text, start) {
  if (text[start] === '"') return textEnd(text, start);
  WORD.lastIndex = start;
  return WORD.test(text) ? WORD.lastIndex : -1;
}

// A node has `start` and `end`, in an object `name` (as JSON), and as an object or array `items`.
// `text` is JSON, or with `isCut` its beginning; the nodes that are incomplete then have no `end`.
export function parse(text, isCut = false) {
  const open = [{ items: [] }];
  let name;
  for (let at = 0; at < text.length; at++) {
    const character = text[at];
    if (character <= " " || character === "," || character === ":") continue;
    const parent = open.at(-1);
    if (character === "}" || character === "]") {
      if (open.length > 1) open.pop().end = at + 1;
    } else if (character === "{" || character === "[") {
      const node = { name, start: at, items: [] };
      parent.items.push(node);
      open.push(node);
      name = undefined;
    } else {
      const end = scalarEnd(text, at);
      if (end < 0 || (isCut && end === text.length)) break;
      if (name === undefined && text[parent.start] === "{") name = text.slice(at, end);
      else {
        parent.items.push({ name, start: at, end });
        name = undefined;
      }
      at = end - 1;
    }
  }
  return open[0].items[0];
}

export function unquoted(json) {
  try {
    return JSON.parse(json);
  } catch {
    return json;
  }
}

const ESCAPE = /\\(?:\\|ud[89ab][\da-f]{2}\\ud[c-f][\da-f]{2}|u[\da-f]{4})/gi;

// Returns equivalent JSON with ü for \u00fc. What is invisible, or needs its escape, keeps it.
export const readable = (json) => json.replace(ESCAPE, (escape) => {
  const character = unquoted(`"${escape}"`);
  return /[\p{C}\p{Z}"\\]/u.test(character) ? escape : character;
});

// The step from a node to one of its items, as filters write it.
const step = (item, index) => (item.name === undefined ? `[${index}]` : `.${unquoted(item.name)}`);

// The node at a path such as `.items[0].sku`; null if there is none, undefined if it may be in the part that is cut off.
export function find(node, path) {
  if (!node || !path) return node && node.end === undefined ? undefined : node;
  let result = node.end === undefined ? undefined : null;
  for (const [index, item] of (node.items || []).entries()) {
    const first = step(item, index);
    if (!path.startsWith(first) || !/^($|[.[])/.test(path.slice(first.length))) continue;
    result = find(item, path.slice(first.length));
    if (result) break;
  }
  return result;
}

// The paths of the fields of nested objects. An array is one field.
export function fields(node, depth = 5) {
  if (!depth || !node?.items?.length || node.items[0].name === undefined) return [""];
  return node.items.flatMap((item) => fields(item, depth - 1).map((rest) => step(item) + rest));
}

const JSON_KINDS = ["json", "avro", "protobuf", "json schema", "internal"];

// Whether the text of a key or value is JSON.
export const isJson = (part) => JSON_KINDS.includes(part.kind);

// The text of a key or value, for display.
export const shownText = (part) => (isJson(part) ? readable(part.text) : part.text);
