// Requests to the console's API, and the address of the present view.

import { useCallback, useEffect, useRef, useState } from "./vendor/preact-htm.js";

const ROOT = "/console/";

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

export const get = async (path, signal) => checked(await fetch(path, { signal }));

export async function send(path, value, method = "POST") {
  const body = value === undefined ? undefined : JSON.stringify(value);
  return checked(await fetch(path, { method, body, headers: { "Content-Type": "application/json" } }));
}

// Call `onEvent(name, value)` for each event of a stream, until it ends.
export async function stream(path, onEvent, signal) {
  const response = await fetch(path, { signal });
  if (!response.ok) return checked(response);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return undefined;
    const events = (rest + value).split("\n\n");
    rest = events.pop();
    for (const event of events) {
      const [, name, data] = /^event: (.*)\ndata: (.*)$/s.exec(event) || [];
      if (name) onEvent(name, JSON.parse(data));
    }
  }
}

// A stream while the page is visible. It connects again after an error. `key` null: none.
export function useStream(key, onEvent) {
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
        await stream(key, (name, value) => (setProblem(""), latest.current(name, value)), current.signal);
      } catch (error) {
        if (current.signal.aborted) return;
        setProblem(error instanceof TypeError ? "no connection to klamm" : error.message);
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
  });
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

export const address = (view, parameters = {}) => `${ROOT}${view}${query(parameters)}`;

export function go(path, replaces = false) {
  if (path !== location.pathname + location.search) history[replaces ? "replaceState" : "pushState"](null, "", path);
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
  return [location.pathname.slice(ROOT.length).replace(/\/$/, "") || "topics", parameters];
}

// Change some parameters of the address of a view.
export const change = (view, parameters, changes, replaces = true) =>
  go(address(view, { ...parameters, ...changes }), replaces);
