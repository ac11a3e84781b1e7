// Hooks for live data. They hide whether it comes from a stream, a blocking query or polling.

import { read, tellLost } from './agent.js';
import { useEffect, useRef, useState } from './html.js';
import { follow } from './stream.js';

const wait = 15; // blocking query wait in seconds; the agent adds up to 1/16
const timeout = 30_000; // the connection counts as lost after this long without data
const retry = 2_000;
const minInterval = 1_000; // minimum milliseconds between requests, however often the data changes

// moment.at is the past point in time that the user has selected, or null for live data.
export const moment = { at: null, heard: new Set() };

export function show(at) {
  moment.at = at;
  moment.heard.forEach((listener) => listener());
}

// asOf adds the selected point in time to a path, if the endpoint supports it.
export const asOf = (path) => (moment.at && /^\/v1\/(health|catalog|kv|shares)\//.test(path) ? `${path}${path.includes('?') ? '&' : '?'}at=${new Date(moment.at).toISOString()}` : path);

const sleep = (time) => new Promise((done) => setTimeout(done, time));

// shown resolves when the tab is visible. Browsers allow only six connections to an agent across
// all tabs, so a background tab must not hold any.
function shown() {
  if (!document.hidden) return Promise.resolve();
  return new Promise((done) => document.addEventListener('visibilitychange', done, { once: true })).then(shown);
}

// keep calls ask repeatedly while the tab is visible, until ask returns true or the returned
// function is called. It handles all timeouts and retries. ask receives an abort signal and a
// function that resets the timeout.
function keep(ask, fail, every = minInterval) {
  let abort = new AbortController();
  let over = false;
  const hide = () => document.hidden && abort.abort();
  document.addEventListener('visibilitychange', hide);
  (async () => {
    while (!over) {
      await shown();
      if (over) return;
      const began = performance.now();
      let pause = every;
      let timer;
      abort = new AbortController();
      const { signal } = abort;
      const heard = () => {
        clearTimeout(timer);
        timer = setTimeout(() => {
          tellLost();
          abort.abort();
        }, timeout);
      };
      heard();
      try {
        over = await ask(signal, heard) || over;
      } catch (error) {
        pause = Math.max(every, retry);
        if (error.status && !signal.aborted) fail(error);
      }
      clearTimeout(timer);
      await sleep(began + pause - performance.now());
    }
  })();
  return () => {
    over = true;
    abort.abort();
    document.removeEventListener('visibilitychange', hide);
  };
}

// query runs a blocking query. It uses stale reads so that the UI works without a leader.
function query(path, give, unindexed) {
  const join = path.includes('?') ? '&' : '?';
  let index = 0;
  return async (signal) => {
    const known = index;
    index = 0; // after an error, a server with different indexes may respond
    const answer = await read(`${path}${join}stale${known ? `&index=${known}&wait=${wait}s` : ''}`, { signal });
    if (unindexed || answer.index !== known) give(answer);
    index = answer.index < known ? 0 : answer.index;
  };
}

// failed returns a hook's state after an error. The state keeps its previous data, unless the path
// has changed or access was denied.
const failed = (old, path, error) => (old.path === path && error.status !== 403 ? { ...old, error } : { path, error });

// loading counts the hooks that wait for their first response.
export const loading = { count: 0, heard: new Set() };

function useLoading(waiting) {
  useEffect(() => {
    if (!waiting) return undefined;
    const add = (n) => {
      loading.count += n;
      loading.heard.forEach((listener) => listener());
    };
    add(1);
    return () => add(-1);
  }, [waiting]);
}

// useLive returns {value, index} for a path, and re-renders on each change. Data for a past point
// in time is read only once. Set unindexed if parts of the response can change while its index
// stays the same.
export function useLive(path, { unindexed } = {}) {
  const [state, set] = useState({});
  const { at } = useHeard(moment);
  useEffect(() => {
    if (!path) return undefined;
    const give = (answer) => set({ path, ...answer, received: performance.now() });
    const past = asOf(path);
    const once = async (signal) => give(await read(`${past}&stale`, { signal })) || true;
    return keep(past === path ? follow(path, give) || query(path, give, unindexed) : once, (error) => set((old) => failed(old, path, error)));
  }, [path, at]);
  useLoading(Boolean(path) && state.path !== path);
  return state.path === path ? state : {};
}

// useRead reads a path, and reads it again whenever version changes. A new version does not cancel
// a pending request, because versions can change faster than responses arrive.
export function useRead(path, version, ask = (signal) => read(asOf(path), { signal })) {
  const [state, set] = useState({});
  const due = path && (state.path !== path || state.version !== version);
  useEffect(() => {
    if (!due) return undefined;
    return keep(async (signal) => {
      try {
        const answer = await ask(signal);
        set({ path, version, ...answer });
      } catch (error) {
        if (!error.status) throw error; // no response: retry
        set((old) => ({ ...failed(old, path, error), version }));
      }
      return true;
    }, () => {});
  }, [path, due, state.version]);
  return state.path === path ? state : {};
}

// usePolled polls an endpoint that does not support blocking queries.
export function usePolled(path, every = 3000) {
  const [state, set] = useState({});
  useEffect(() => keep(async (signal) => set({ value: (await read(path, { signal })).value }), (error) => set((old) => ({ ...old, error })), every), [path, every]);
  useLoading(state.value === undefined && !state.error);
  return state;
}

// useHeard re-renders a component when a shared object, such as connection, changes.
export function useHeard(what) {
  const [, draw] = useState(0);
  useEffect(() => {
    const listener = () => draw((n) => n + 1);
    what.heard.add(listener);
    return () => what.heard.delete(listener);
  }, [what]);
  return what;
}

// usePaced returns a value that changes at most once per interval, to space out expensive requests.
export function usePaced(value, interval) {
  const [paced, set] = useState(value);
  const latest = useRef();
  latest.current = value;
  useEffect(() => {
    if (paced === value) return undefined;
    const timer = setTimeout(() => set(latest.current), interval);
    return () => clearTimeout(timer);
  }, [paced, paced === value]);
  return paced;
}
