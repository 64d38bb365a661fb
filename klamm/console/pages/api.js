// Requests to the console's API, the values that they keep current, and the address of the present view.

import { useCallback, useEffect, useLayoutEffect, useRef, useState } from "./vendor/preact-htm.js";

// A proxy may serve klamm under a path, so all addresses are relative to that of the page, /console/VIEW.
export const url = (path) => new URL(`..${path}`, location.href).href;

const JSON_TYPE = { "Content-Type": "application/json" };
const UNAVAILABLE = 503;
export const NO_CONNECTION = "There is no connection to klamm. Check that it is running.";
const IN_DOUBT = "The connection to klamm failed before it answered, so this may or may not have been done. Check that before you try again.";

export function query(parameters) {
  const found = new URLSearchParams();
  for (const [name, value] of Object.entries(parameters)) {
    if (value != null && value !== "" && value !== false) found.set(name, value);
  }
  const text = found.toString();
  return text ? `?${text}` : "";
}

export const api = (path, parameters = {}) => `/api/${path}${query(parameters)}`;

// The pages take incomplete results, and mark what is missing.
const allowingGaps = (path) => `${path}${path.includes("?") ? "&" : "?"}allow=incomplete`;

// State that outlives components. `use` returns the value, and renders the component again when it changes.
export function shared(value) {
  const listeners = new Set();
  const store = {
    value,
    set(next) {
      store.value = next;
      for (const listener of [...listeners]) listener();
    },
    use() {
      const [, setRound] = useState(0);
      useLayoutEffect(() => {
        const changed = () => setRound((before) => before + 1);
        listeners.add(changed);
        return () => listeners.delete(changed);
      }, [store]);
      return store.value;
    },
  };
  return store;
}

// An error has the response's `status` and `body`. Without a response, its status is 0.
const failure = (message, status, body = {}) => Object.assign(new Error(message), { status, body });

// Returns a successful response, and throws a failure otherwise.
export async function request(path, options, lost = NO_CONNECTION) {
  const response = await fetch(url(path), options).catch(() => Promise.reject(failure(lost, 0)));
  if (response.ok) return response;
  const isText = response.headers.get("Content-Type")?.startsWith("text/plain");
  const body = isText ? { error: await response.text() } : await response.json().catch(() => ({}));
  throw failure(body.error || body.message || `klamm has answered with status ${response.status}.`, response.status, body);
}

async function json(path, options, lost = NO_CONNECTION) {
  const response = await request(path, options, lost);
  return response.status === 204 ? null : response.json().catch(() => Promise.reject(failure(lost, 0)));
}

export const get = (path, signal) => json(path, { signal });

// A POST request that changes nothing, such as a preview.
export const ask = (path, value, signal) => json(path, { method: "POST", body: JSON.stringify(value), headers: JSON_TYPE, signal });

// A request that changes something.
export const send = (path, value, method = "POST") => json(path, { method, body: JSON.stringify(value), headers: JSON_TYPE }, IN_DOUBT);

// --- streams

const FIRST_PAUSE_MS = 10;
const POLL_TIMEOUT_MS = 10000;
const RECONNECT_MS = 1000;
const wait = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

// Calls `onEvent(name, value)` for each event of a stream, until it ends. Short requests collect the events: a browser has
// only six connections for all of its windows. The pauses between them grow to `pauseMs`.
async function stream(path, onEvent, signal, pauseMs) {
  let poll = await ask("/api/polls", { path }, AbortSignal.timeout(POLL_TIMEOUT_MS));
  const body = JSON.stringify({ id: poll.id });
  const end = () => poll.done || fetch(url("/api/polls/end"), { method: "POST", body, headers: JSON_TYPE, keepalive: true }).catch(() => {});
  addEventListener("pagehide", end);
  try {
    if (!signal.aborted) onEvent("begin");
    for (let pause = FIRST_PAUSE_MS; !signal.aborted; pause = Math.min(pause * 1.5, pauseMs)) {
      for (const event of poll.events.split("\n\n")) {
        const [, name, data] = /^event: (.*)\ndata: (.*)$/s.exec(event) || [];
        if (name) onEvent(name, JSON.parse(data));
        else if (event) onEvent("tick");
      }
      if (poll.done) return;
      const isBehind = poll.events.length > 100000;
      if (!isBehind) await wait(pause);
      if (!signal.aborted) poll = await ask("/api/polls/next", { id: poll.id }, AbortSignal.timeout(POLL_TIMEOUT_MS));
    }
  } finally {
    removeEventListener("pagehide", end);
    end();
  }
}

// Reads a stream, and opens it again whenever it ends. Each opening is the event `begin`, because events may have been
// missed before it. A failure is the event `error`. A new `round` opens it again at once, and a `path` of null closes it.
export function useStream(path, onEvent, { pauseMs = 250, round = 0 } = {}) {
  const latest = useRef(onEvent);
  latest.current = onEvent;
  useLayoutEffect(() => {
    if (!path) return undefined;
    const abort = new AbortController();
    const tell = (name, value) => abort.signal.aborted || latest.current(name, value);
    (async () => {
      while (!abort.signal.aborted) {
        await stream(path, tell, abort.signal, pauseMs).catch((error) => tell("error", { error: error.message }));
        await wait(RECONNECT_MS);
      }
    })();
    return () => abort.abort();
  }, [path, round]);
}

export const followed = (name, parameters) => allowingGaps(api(name, parameters));

const isHidden = shared(globalThis.document?.hidden);
globalThis.document?.addEventListener("visibilitychange", () => isHidden.set(document.hidden));
const LATE_MS = 4000;

// The present value of a path of the API, while the page is visible. Returns
// - `value`, unless there is none yet or the cluster reports an error, and `at`, the time when it was last confirmed
// - `problem`, the error; after a lost connection or while a broker is unavailable, `value` stays
// - `isStale` if `value` may be out of date
// - `reload`, which asks again at once.
export function useLive(path, everyMs = 2000) {
  const [state, setState] = useState({});
  const [round, setRound] = useState(0);
  const isOff = isHidden.use();
  const isUnavailable = useRef(false);
  const update = (changes) => setState((before) => ({ ...(before.path === path && before), path, ...changes }));
  const watched = api("live", { watch: allowingGaps(path), every: everyMs });
  useStream(isOff ? null : watched, (name, value) => {
    if (name === "0") isUnavailable.current = value.status === UNAVAILABLE;
    if (name === "0" && isUnavailable.current) update({ problem: value.error, isStale: true });
    else if (name === "0") update(value.error ? { value: undefined, problem: value.error } : { value, problem: "" });
    else if (name === "tick" && !isUnavailable.current) update({ at: Date.now(), isStale: false });
    else if (name === "error") update({ problem: value.error, isStale: true });
  }, { pauseMs: everyMs / 2, round });
  const current = state.path === path ? state : {};
  useEffect(() => {
    const timer = setTimeout(() => update({ isStale: true }), 1.5 * everyMs + LATE_MS);
    return () => clearTimeout(timer);
  }, [path, current.at]);
  return { ...current, reload: useCallback(() => setRound((before) => before + 1), []) };
}

// The result of `load(signal)` for a `key`, which is never that of an earlier key. A key of null loads nothing.
// It is loaded `afterMs` after the key has changed, and again `everyMs` after each result.
export function useResult(key, load, { afterMs = 0, everyMs = 0 } = {}) {
  const [state, setState] = useState({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    if (key === null) return undefined;
    const { signal, abort } = aborter();
    (async () => {
      await wait(afterMs);
      while (!signal.aborted) {
        if (!everyMs || !document.hidden) {
          const result = await load(signal).then((value) => ({ value }), (error) => ({ problem: error.message, error }));
          if (!signal.aborted) setState({ key, ...result });
        }
        if (!everyMs) return;
        await wait(everyMs);
      }
    })();
    return abort;
  }, [key, round]);
  return { ...(state.key === key && state), reload: useCallback(() => setRound((before) => before + 1), []) };
}

function aborter() {
  const controller = new AbortController();
  return { signal: controller.signal, abort: () => controller.abort() };
}

export const useLoaded = (path, everyMs = 0) => useResult(path, (signal) => get(path, signal), { everyMs });

// --- addresses

const visits = shared(0);
globalThis.addEventListener?.("popstate", () => visits.set(visits.value + 1));

export const address = (view, parameters = {}) => `${view}${query(parameters)}`;

export function go(path, replaces = false) {
  if (new URL(path, location.href).href !== location.href) history[replaces ? "replaceState" : "pushState"](null, "", path);
  visits.set(visits.value + 1);
}

const present = () => [location.pathname.split("/").pop() || "topics", Object.fromEntries(new URLSearchParams(location.search))];

// The view and the parameters in the address.
export function useAddress() {
  visits.use();
  return present();
}

// Changes some parameters of the present address.
export function change(changes) {
  const [view, parameters] = present();
  go(address(view, { ...parameters, ...changes }), true);
}
