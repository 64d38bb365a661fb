// Requests to the console's API, and the address of the present view.

import { useCallback, useEffect, useRef, useState } from "./vendor/preact-htm.js";

// A proxy may serve klamm under a path, so all addresses are relative to that of the page, /console/VIEW.
export const url = (path) => new URL(`..${path}`, location.href).href;

const JSON_TYPE = { "Content-Type": "application/json" };

export function query(parameters) {
  const found = new URLSearchParams();
  for (const [name, value] of Object.entries(parameters)) {
    if (value != null && value !== "" && value !== false) found.set(name, value);
  }
  const text = found.toString();
  return text ? `?${text}` : "";
}

export const api = (path, parameters = {}) => `/api/${path}${query(parameters)}`;

async function checked(response) {
  if (response.ok) return response.status === 204 ? null : response.json();
  const isText = response.headers.get("Content-Type")?.startsWith("text/plain");
  const body = isText ? { error: await response.text() } : await response.json().catch(() => ({}));
  throw new Error(body.error || body.message || `${response.status} ${response.statusText}`);
}

export const get = async (path, signal) => checked(await fetch(url(path), { signal }));

export async function send(path, value, method = "POST") {
  const body = value === undefined ? undefined : JSON.stringify(value);
  return checked(await fetch(url(path), { method, body, headers: JSON_TYPE }));
}

export const reasonOf = (error) => (error instanceof TypeError ? "no connection to klamm" : error.message);

const FIRST_PAUSE_MS = 10;

// Call `onEvent(name, value)` for each event of a stream, until it ends. Short requests collect the events: a browser has
// only six connections for all of its windows. The pauses between them grow to `pauseMs`.
export async function stream(path, onEvent, signal, pauseMs = 250) {
  let poll = await send("/api/polls", { path });
  const body = JSON.stringify({ id: poll.id });
  const end = () => poll.done || fetch(url("/api/polls/end"), { method: "POST", body, headers: JSON_TYPE, keepalive: true }).catch(() => {});
  addEventListener("pagehide", end);
  try {
    for (let pause = FIRST_PAUSE_MS; !signal.aborted; pause = Math.min(pause * 1.5, pauseMs)) {
      for (const event of poll.events.split("\n\n")) {
        const [, name, data] = /^event: (.*)\ndata: (.*)$/s.exec(event) || [];
        if (name) onEvent(name, JSON.parse(data));
      }
      if (poll.done) return;
      const isBehind = poll.events.length > 100000;
      if (!isBehind) await new Promise((resolve) => setTimeout(resolve, pause));
      if (!signal.aborted) poll = await send("/api/polls/next", { id: poll.id });
    }
  } finally {
    removeEventListener("pagehide", end);
    end();
  }
}

// A stream while the page is visible. It connects again after an error. `key` null: none.
export function useStream(key, onEvent, pauseMs) {
  const latest = useRef(onEvent);
  latest.current = onEvent;
  const [problem, setProblem] = useState("");
  useEffect(() => {
    if (!key) return undefined;
    let abort = null;
    let timer = 0;
    const begin = async () => {
      if (document.hidden || abort) return;
      const current = (abort = new AbortController());
      try {
        await stream(key, (name, value) => (setProblem(""), latest.current(name, value)), current.signal, pauseMs);
      } catch (error) {
        if (current.signal.aborted) return;
        setProblem(reasonOf(error));
      }
      if (abort !== current) return;
      abort = null;
      timer = setTimeout(begin, 1000);
    };
    const end = () => {
      clearTimeout(timer);
      if (abort) abort.abort();
      abort = null;
    };
    const changed = () => (document.hidden ? end() : begin());
    document.addEventListener("visibilitychange", changed);
    begin();
    return () => {
      document.removeEventListener("visibilitychange", changed);
      end();
    };
  }, [key]);
  return problem;
}

// The present values of some paths of the API. Returns [values, problem, reload].
export function useLive(paths, every = 2000) {
  const [values, setValues] = useState({});
  const [round, setRound] = useState(0);
  const watch = paths.map((path) => `watch=${encodeURIComponent(path)}`).join("&");
  const key = paths.length ? `/api/live?${watch}&every=${every}${round ? `&round=${round}` : ""}` : null;
  const problem = useStream(key, (name, value) => {
    if (name === "error") return;
    const path = paths[Number(name)];
    setValues((before) => ({ ...before, [path]: value }));
  }, every / 2);
  const found = paths.map((path) => values[path]);
  const failed = found.find((value) => value && value.error);
  const reload = useCallback(() => setRound((before) => before + 1), []);
  return [found, problem || (failed ? failed.error : ""), reload];
}

// A value that is loaded once, and again when the path changes or `reload` is called.
export function useLoaded(path) {
  const [state, setState] = useState({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    if (!path) return undefined;
    const abort = new AbortController();
    get(path, abort.signal).then(
      (value) => setState({ path, value }),
      (error) => abort.signal.aborted || setState({ path, problem: error.message }),
    );
    return () => abort.abort();
  }, [path, round]);
  const current = state.path === path ? state : {};
  return [current.value, current.problem || "", useCallback(() => setRound((before) => before + 1), [])];
}

// --- addresses

const listeners = new Set();

export const address = (view, parameters = {}) => `${view}${query(parameters)}`;

export function go(path, replaces = false) {
  if (new URL(path, location.href).href !== location.href) history[replaces ? "replaceState" : "pushState"](null, "", path);
  for (const listener of listeners) listener();
}

// The view and the parameters in the address.
export function useAddress() {
  const [, setRound] = useState(0);
  useEffect(() => {
    const changed = () => setRound((before) => before + 1);
    listeners.add(changed);
    addEventListener("popstate", changed);
    return () => (listeners.delete(changed), removeEventListener("popstate", changed));
  }, []);
  const parameters = Object.fromEntries(new URLSearchParams(location.search));
  return [location.pathname.split("/").pop() || "topics", parameters];
}

// Change some parameters of the address of a view.
export const change = (view, parameters, changes, replaces = true) =>
  go(address(view, { ...parameters, ...changes }), replaces);
