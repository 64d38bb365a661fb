// Numbers, sizes and times as text.

const NUMBERS = new Intl.NumberFormat("en");
const SETTING = "klamm.times";

export const number = (value) => (value == null ? "" : NUMBERS.format(value));

export function lagText({ lag, unknown_lags }) {
  if (lag == null) return "unknown";
  return unknown_lags ? `at least ${number(lag)}` : number(lag);
}

// A streams group has labels such as `standby of subtopology 0` for topics. Kafka Streams names its tasks 0_1.
function partitionsText([topic, indexes]) {
  const [, role, subtopology] = /^(.*)subtopology (.*)$/.exec(topic) || [];
  return subtopology ? `${role}${indexes.map((index) => `${subtopology}_${index}`).join(", ")}` : `${topic} ${indexes.join(", ")}`;
}

export const assignedText = (assigned) => Object.entries(assigned).map(partitionsText).join("; ");

// Marks a topic's figure that leaves out partitions.
export const atLeast = ({ unread, partitions }, text) => (unread === partitions ? "?" : unread ? `≥ ${text}` : text);

export const plural = (count, word) => `${number(count)} ${word}${count === 1 ? "" : "s"}`;

export function size(bytes) {
  if (bytes == null) return "";
  const units = ["B", "KB", "MB", "GB", "TB"];
  let index = 0;
  while (bytes >= 1000 && index < units.length - 1) {
    bytes /= 1000;
    index++;
  }
  return `${bytes < 10 && index ? bytes.toFixed(1) : Math.round(bytes)} ${units[index]}`;
}

export function rate(perSecond) {
  if (perSecond == null) return "";
  return perSecond && perSecond < 10 ? perSecond.toFixed(1) : number(Math.round(perSecond));
}

export function duration(ms) {
  if (ms == null) return "";
  if (ms < 1000) return `${Math.round(ms)} ms`;
  const seconds = ms / 1000;
  if (seconds < 60) return `${seconds < 10 ? seconds.toFixed(1) : Math.round(seconds)} s`;
  if (seconds < 3600) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

export const isUtc = () => localStorage.getItem(SETTING) === "utc";
export const setUtc = (on) => localStorage.setItem(SETTING, on ? "utc" : "local");

const two = (value, digits = 2) => String(value).padStart(digits, "0");

function parts(ms) {
  const date = new Date(ms);
  const from = (name) => date[`get${isUtc() ? "UTC" : ""}${name}`]();
  return {
    day: `${from("FullYear")}-${two(from("Month") + 1)}-${two(from("Date"))}`,
    clock: `${two(from("Hours"))}:${two(from("Minutes"))}:${two(from("Seconds"))}.${two(from("Milliseconds"), 3)}`,
  };
}

const isTime = (ms) => ms != null && ms >= 0 && ms < 8.64e15;

// The time of day; with the date if that is another one than today.
export function time(ms) {
  if (!isTime(ms)) return ms == null ? "" : String(ms);
  const { day, clock } = parts(ms);
  return day === parts(Date.now()).day ? clock : `${day} ${clock}`;
}

export function exactTime(ms) {
  if (!isTime(ms)) return "";
  const { day, clock } = parts(ms);
  return `${day} ${clock}${isUtc() ? " UTC" : ""}, ${ago(ms)}`;
}

export const zone = () => (isUtc() ? "UTC" : Intl.DateTimeFormat().resolvedOptions().timeZone);

// Convert between milliseconds and the text of a datetime-local input, in the zone that the page shows.
export const inputTime = (ms) => (isTime(ms) ? `${parts(ms).day}T${parts(ms).clock.slice(0, 8)}` : "");
export const parseInputTime = (text) => Date.parse(text + (isUtc() ? "Z" : ""));

export function ago(ms) {
  if (!isTime(ms)) return "";
  const past = Date.now() - ms;
  if (past < -1000) return `in ${duration(-past)}`;
  return past < 1500 ? "now" : `${duration(Math.round(past / 1000) * 1000).replace(".0", "")} ago`;
}

// JSON with line breaks. Only the blanks between its tokens change, so numbers of any size stay exact.
export function pretty(text) {
  let out = "";
  let depth = 0;
  const line = () => "\n" + "  ".repeat(depth);
  for (let at = 0; at < text.length; at++) {
    const character = text[at];
    if (character === '"') {
      const start = at++;
      while (at < text.length && text[at] !== '"') at += text[at] === "\\" ? 2 : 1;
      out += text.slice(start, at + 1);
    } else if (character === "{" || character === "[") {
      const close = /^\s*[\]}]/.exec(text.slice(at + 1, at + 20));
      if (close) {
        out += character + close[0].trim();
        at += close[0].length;
      } else {
        depth++;
        out += character + line();
      }
    } else if (character === "}" || character === "]") {
      depth = Math.max(depth - 1, 0);
      out += line() + character;
    } else if (character === ",") out += character + line();
    else if (character === ":") out += ": ";
    else if (!/\s/.test(character)) out += character;
  }
  return out;
}

// Bytes in base64 as lines of a hexadecimal dump.
export function hexDump(base64) {
  const data = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
  const lines = [];
  for (let at = 0; at < data.length; at += 16) {
    const part = [...data.slice(at, at + 16)];
    const hex = part.map((byte) => two(byte.toString(16))).join(" ");
    const text = part.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
    lines.push(`${two(at.toString(16), 6)}  ${hex.padEnd(47)}  ${text}`);
  }
  return lines.join("\n");
}
