// Hooks for live data. They hide whether it comes from a stream, a blocking query or polling.

import { Failure, read } from './agent.js';
import { useEffect, useLayoutEffect, useRef, useState } from './html.js';
import { urlFilter } from './route.js';
import { follow } from './stream.js';
import { turn } from './turn.js';

const wait = 15; // blocking query wait in seconds; the agent adds up to 1/16
const silence = 30_000; // a request has failed after this long without data
const retry = 2_000;
const slowRetry = 10_000; // after a denial, and at most between the attempts of useRead
const minInterval = 1_000; // minimum milliseconds between requests, however often the data changes
const pollInterval = 2_000; // milliseconds between requests while another window has the turn

// purgeCheck is the interval at which a displayed old value is read again. A purge changes no index,
// so nothing else would reveal it.
export const purgeCheck = 3_000;

// selectedTime returns the point in time that the URL names, or null. Only the servers can tell
// whether that time is in the past, because the browser's clock may be wrong.
function selectedTime() {
  const at = Date.parse(urlFilter('at')[0]);
  return at > 0 ? at : null;
}

// moment.at is the past point in time that the user has selected, or null for live data.
// moment.refusal is set if the servers have no history for that time; see refusalOf.
export const moment = { at: selectedTime(), refusal: null, heard: new Set() };

window.addEventListener('hashchange', () => {
  const at = selectedTime();
  if (at !== moment.at) setMoment(at, null);
});

function setMoment(at, refusal) {
  Object.assign(moment, { at, refusal });
  moment.heard.forEach((listener) => listener());
}

// refusalOf returns {at, future, limit} if an error says that the servers have no history for the
// time at, and otherwise null. limit is the servers' current time if at is in the future, and
// otherwise the beginning of their history.
export function refusalOf({ message = '' }) {
  const [, at, cause, limit] = message.match(/(\d{4}-[\dT:.-]+Z) is (too far back|in the future): .*?(\d{4}-[\dT:.-]+Z)/) || [];
  return at ? { at: Date.parse(at), future: cause === 'in the future', limit: Date.parse(limit) } : null;
}

// show selects a point in time, or live data for null.
export const show = (at) => urlFilter('at')[1](at ? new Date(at).toISOString() : '');

// asOf adds the selected point in time to a path, if the endpoint supports it.
export const asOf = (path) => (moment.at && /^\/v1\/(health|catalog|kv|shares)\//.test(path) ? `${path}${path.includes('?') ? '&' : '?'}at=${new Date(moment.at).toISOString()}` : path);

const sleep = (time) => new Promise((done) => setTimeout(done, time));

// shown resolves when the tab is visible. Browsers allow only six connections to an agent across
// all tabs, so a background tab must not hold any.
function shown() {
  if (!document.hidden) return Promise.resolve();
  return new Promise((done) => document.addEventListener('visibilitychange', done, { once: true })).then(shown);
}

// isTransient reports whether the same request may succeed later.
const isTransient = ({ status }) => !status || status >= 500 || status === 429;

// keep calls ask repeatedly while the tab is visible, until ask returns true or the returned
// function is called. It handles all timeouts and retries, and calls fail for each failed attempt.
// ask receives an abort signal and a function that resets the timeout.
export function keep(ask, fail, { every = minInterval, timeout = silence } = {}) {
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
        timer = setTimeout(() => abort.abort(new Failure(504, 'The agent did not respond in time.')), timeout);
      };
      heard();
      try {
        over = await ask(signal, heard) || over;
      } catch (thrown) {
        const error = signal.aborted ? signal.reason : thrown;
        pause = error.status === 403 ? slowRetry : isTransient(error) ? retry : Math.max(every, retry);
        const refusal = refusalOf(error);
        if (refusal?.at === moment.at) setMoment(moment.at, refusal);
        if (!over && (!signal.aborted || error instanceof Failure)) fail(error);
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

// query runs a blocking query if blocks is set, and otherwise an ordinary one. It uses stale reads so
// that the UI works without a leader.
function query(path, give, { unindexed, blocks }) {
  const join = path.includes('?') ? '&' : '?';
  let index = 0;
  return async (signal) => {
    const known = index;
    index = 0; // after an error, a server with different indexes may respond
    const answer = await read(`${path}${join}stale${known && blocks ? `&index=${known}&wait=${wait}s` : ''}`, { signal });
    if (unindexed || answer.index !== known) give(answer);
    index = BigInt(answer.index) < BigInt(known) ? 0 : answer.index;
  };
}

// failed returns a hook's state after an error. After a transient error, the state keeps its data,
// and is marked as stale. Any other error, such as a denial, means that the data must not be shown
// any longer. A lost connection sets no error, because the shell reports it once for all hooks.
const failed = (old, path, error) => (isTransient(error)
  ? { ...(old.path === path && old), path, stale: true, ...(error.status && { error }) } : { path, error });

// loading counts the hooks that wait for their first response, and failing counts the hooks that
// return old data because their last request has failed.
export const loading = { count: 0, heard: new Set() };
export const failing = { count: 0, heard: new Set() };

function useCounted(counter, counts) {
  useLayoutEffect(() => {
    if (!counts) return undefined;
    const add = (n) => {
      counter.count += n;
      counter.heard.forEach((listener) => listener());
    };
    add(1);
    return () => add(-1);
  }, [counts]);
}

// useAnswer returns a hook's state if that belongs to path, and otherwise an empty object. It counts
// the hook as failing while its data is stale.
function useAnswer(state, path) {
  const answer = path && state.path === path ? state : {};
  useCounted(failing, Boolean(answer.stale) && answer.value !== undefined);
  return answer;
}

// useAsOf returns a path for the selected point in time. A hook that identifies its data by this
// path never returns the data of another time.
function useAsOf(path) {
  useHeard(moment);
  return path && asOf(path);
}

// useLive returns {value, index} for a path, and re-renders on each change. Data for a past point
// in time is read only once, except for a key's value, which can be purged. Set unindexed if parts
// of the response can change while its index stays the same.
export function useLive(livePath, { unindexed } = {}) {
  const [state, set] = useState({});
  const path = useAsOf(livePath);
  const polls = !useHeard(turn).mine && path === livePath;
  useEffect(() => {
    if (!path) return undefined;
    const give = (answer) => set({ path, ...answer, received: performance.now() });
    const fail = (error) => set((old) => failed(old, path, error));
    if (polls) return keep(query(path, give, { unindexed }), fail, { every: pollInterval });
    if (path === livePath) return keep(follow(path, give) || query(path, give, { unindexed, blocks: true }), fail);
    const isValue = /^\/v1\/kv\/[^?]+$/.test(livePath);
    return keep(async (signal) => give(await read(`${path}&stale`, { signal })) || !isValue, fail, { every: purgeCheck });
  }, [path, polls]);
  const answer = useAnswer(state, path);
  useCounted(loading, Boolean(path) && answer.value === undefined && !answer.error);
  return answer;
}

// useRead reads a path, and reads it again whenever version changes. A new version does not cancel
// a pending request, because versions can change faster than responses arrive. After a transient
// error it tries again, unless manual is set because the user starts each request.
export function useRead(livePath, version, ask, { manual } = {}) {
  const [state, set] = useState({});
  const path = useAsOf(livePath);
  const due = path && (state.path !== path || state.version !== version || Boolean(state.again));
  useEffect(() => {
    if (!due) return undefined;
    const fail = (error) => set((old) => (manual ? { path, version, error } : { ...failed(old, path, error), version, again: false, attempts: (old.attempts || 0) + 1 }));
    const stop = keep(async (signal) => {
      set({ path, version, ...await (ask ? ask(signal) : read(path, { signal })) });
      return true;
    }, (error) => {
      stop();
      fail(error);
    });
    return stop;
  }, [path, due, state]);
  useEffect(() => {
    if (due || !state.stale) return undefined;
    const timer = setTimeout(() => set((old) => ({ ...old, again: true })), Math.min(slowRetry, retry * state.attempts));
    return () => clearTimeout(timer);
  }, [due, state]);
  return useAnswer(state, path);
}

// usePolled polls an endpoint that does not support blocking queries.
export function usePolled(path, every = 3000) {
  const [state, set] = useState({});
  useEffect(() => keep(async (signal) => set({ path, value: (await read(path, { signal })).value }), (error) => set((old) => failed(old, path, error)), { every }), [path, every]);
  useCounted(loading, state.value === undefined && !state.error);
  return useAnswer(state, path);
}

// useHeard re-renders a component when a shared object, such as connection, changes.
export function useHeard(what) {
  const [, draw] = useState(0);
  useLayoutEffect(() => {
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
