// A small chart of a live value over the last minutes. Its history exists only while the page is open.

import { duration, number } from "./format.js";
import { html, useRef } from "./vendor/preact-htm.js";

const SPANS_MS = [60000, 120000, 300000];
const WIDTH = 320;
const HEIGHT = 44;
// Samples come every 2 or 3 s. A longer silence, such as that of a hidden tab, breaks the line.
const BREAK_MS = 8000;
// Commits come every 5 s by default, so a lag saws up and down. A trend needs several such teeth.
// The short period notices a turn, and the long one a slow change.
const TRENDS_MS = [16000, 30000];
const TREND_MIN_MS = 10000;

// Returns `[time, value]` for each confirmation `at` of a value. An unknown value is null. Another `subject` starts anew.
export function useSamples(subject, at, value) {
  const kept = useRef({ subject, samples: [] }).current;
  if (subject !== undefined && subject !== kept.subject) Object.assign(kept, { subject, samples: [] });
  if (at && at !== kept.samples.at(-1)?.[0]) {
    kept.samples = [...kept.samples.filter(([time]) => time >= at - SPANS_MS.at(-1)), [at, value ?? null]];
  }
  return kept.samples;
}

function unbrokenRuns(samples) {
  const runs = [[]];
  for (const [time, value] of samples) {
    if (value === null || time - runs.at(-1).at(-1)?.[0] > BREAK_MS) runs.push([]);
    if (value !== null) runs.at(-1).push([time, value]);
  }
  return runs;
}

// Returns the lag's change per millisecond. It compares the lowest and the highest lag of a period's two halves, and
// finds a change only if both have moved the same way, so that the teeth of periodic commits do not count.
function slopeOf(run, spanMs) {
  const [now] = run.at(-1);
  const recent = run.filter(([time]) => time >= now - spanMs);
  const half = recent.length >> 1;
  const [early, late] = [recent.slice(-2 * half, -half), recent.slice(-half)].map((part) => part.map(([, value]) => value));
  const [low, high] = [Math.min, Math.max].map((edge) => edge(...late) - edge(...early));
  const change = Math.sign(low) === Math.sign(high) ? (low + high) / 2 : 0;
  const tooth = Math.min(...[early, late].map((values) => Math.max(...values) - Math.min(...values)));
  return Math.abs(change) <= tooth / 2 ? 0 : change / (now - recent.at(-half - 1)[0]);
}

// Answers "is it catching up?".
export function lagTrend(samples) {
  const run = unbrokenRuns(samples).at(-1);
  if (!run.length) return "";
  const [now, lag] = run.at(-1);
  if (lag === 0) return "caught up";
  if (now - run[0][0] < TREND_MIN_MS) return "";
  const slope = TRENDS_MS.map((spanMs) => slopeOf(run, spanMs)).find(Boolean);
  if (!slope) return "steady";
  return slope > 0 ? "falling behind" : `catching up, about ${duration(Math.max(lag / -slope, 1000))} to go`;
}

export function Chart({ title, verdict, samples, format = number }) {
  const now = samples.at(-1)?.[0];
  const span = SPANS_MS.find((ms) => ms >= now - samples[0]?.[0]) || SPANS_MS[0];
  const highest = Math.max(0, ...samples.map(([, value]) => value));
  const x = (time) => (WIDTH * (1 - (now - time) / span)).toFixed(1);
  const point = ([time, value]) => `${x(time)},${(HEIGHT - (value * (HEIGHT - 2)) / (highest || 1)).toFixed(1)}`;
  const line = (run) => html`<polygon points=${`${x(run[0][0])},${HEIGHT} ${run.map(point).join(" ")} ${x(run.at(-1)[0])},${HEIGHT}`} />
    <polyline points=${[run[0], ...run].map(point).join(" ")} />`;
  return html`<figure class="chart">
    <figcaption><span>${title}${verdict && html`: <b>${verdict}</b>`}</span><span>max ${format(highest)}</span></figcaption>
    <svg viewBox=${`0 0 ${WIDTH} ${HEIGHT}`} preserveAspectRatio="none" role="img" aria-label=${`${title} over the last ${duration(span)}`}>
      ${unbrokenRuns(samples).filter((run) => run.length).map(line)}
    </svg>
    <footer><span>${duration(span)} ago</span><span>now</span></footer>
  </figure>`;
}
