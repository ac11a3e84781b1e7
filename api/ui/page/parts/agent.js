// Requests to the agent that served the page. The ACL token is stored only for this browser tab.

import { decode, encode, exact } from './json.js';

const tokenKey = 'muster-token';

const actionTimeout = 30_000;

export const token = {
  get: () => sessionStorage.getItem(tokenKey) || '',
  set: (secret) => (secret ? sessionStorage.setItem(tokenKey, secret) : sessionStorage.removeItem(tokenKey)),
};

// Failure is an error with a user-facing message. Status 0 means that the agent is unreachable.
// unanswered is set if the agent may have received a write, whose result is unknown.
export class Failure extends Error {
  constructor(status, text, unanswered = false) {
    super(text.trim() || `The agent returned status ${status}`);
    this.status = status;
    this.unanswered = unanswered;
  }
}

// connection holds the state that responses reveal:
//   - lost is the time at which the agent became unreachable, or null.
//   - leader is true if the cluster has a leader, and unavailable if no server responds. polled is
//     true once the agent has been asked for the leader.
//   - denies is true if the default ACL policy is deny, and known if the token is valid.
//   - local is true if the token is invalid only because it is local to the agent's datacenter, and
//     another datacenter is selected.
//   - heard holds the listeners of useHeard.
export const connection = { lost: null, leader: true, unavailable: false, polled: false, denies: false, known: true, local: false, heard: new Set() };

// results holds the outcomes of writes that the shell shows above every view.
export const results = { list: [], heard: new Set() };

function setResults(list) {
  results.list = list;
  results.heard.forEach((listener) => listener());
}

// report shows the outcome of a write. level is 'done', 'warning' or 'error'. A warning or an error
// stays until the user dismisses it, and any other outcome until the next one.
export const report = (text, level) => setResults([...results.list.filter((r) => r.level !== 'done' && r.text !== text), { text, level }]);

export const dismiss = (result) => setResults(results.list.filter((r) => r !== result));

// isLoggedOut reports whether ACLs hide data because the user has no token.
export const isLoggedOut = () => connection.denies && !token.get();

export function tell(change) {
  if (Object.entries(change).every(([key, value]) => connection[key] === value)) return;
  Object.assign(connection, change);
  connection.heard.forEach((listener) => listener());
}

export const tellLost = () => tell({ lost: connection.lost || Date.now() });

// name escapes any string for use as an element of a URL path.
export const name = encodeURIComponent;

// instanceKey identifies an instance in the same way as a change stream does.
export const instanceKey = (node, id) => `${node.replace(/[%/]/g, encodeURIComponent)}/${id}`;

// remote is the selected datacenter, or '' for the agent's own.
export const remote = new URLSearchParams(window.location.search).get('dc') || '';

// routed adds the selected datacenter to a path, unless the endpoint describes the agent.
const routed = (path) => (remote && !/^\/v1\/(agent\/|catalog\/datacenters)/.test(path) ? `${path}${path.includes('?') ? '&' : '?'}dc=${name(remote)}` : path);

const locality = new Map(); // the results of isLocal, by secret

// isLocal reports whether a token is local to the agent's datacenter. The servers remove such a token
// from a request to another datacenter, whose denial therefore does not name the real cause.
async function isLocal(secret, signal) {
  if (!locality.has(secret)) {
    const response = await fetch('/v1/acl/token/self?stale', { headers: { 'X-Consul-Token': secret }, signal, cache: 'no-store' }).catch(() => null);
    if (response?.ok) locality.set(secret, Boolean((await response.json()).Local));
  }
  return locality.get(secret) ?? false;
}

// send makes a request and returns the response, or throws a Failure.
export async function send(method, path, { body, signal, headers: more } = {}) {
  const own = token.get() && { 'X-Consul-Token': token.get() };
  const headers = { 'X-Requested-With': 'muster-ui', ...own, ...more }; // the header keeps the UI out of the list of a service's consumers
  if (body !== undefined && !(body instanceof Uint8Array)) {
    headers['Content-Type'] = 'application/json';
    body = encode(body);
  }
  let response;
  try {
    response = await fetch(routed(path), { method, headers, body, signal, cache: 'no-store' });
  } catch (error) {
    if (signal?.aborted) throw error;
    tellLost();
    throw new Failure(0, 'The agent is unreachable.');
  }
  // A server error can come from a proxy, so it does not show that the agent is reachable.
  if (response.status < 500) tell({ lost: null, denies: response.headers.get('X-Consul-Default-Acl-Policy') === 'deny' });
  if (response.ok || (response.status === 404 && response.headers.has('X-Consul-Index'))) return response;
  const text = await response.text();
  const secret = headers['X-Consul-Token'];
  const local = Boolean(response.status === 403 && remote && secret) && await isLocal(secret, signal);
  if (!local && text !== 'ACL not found') throw new Failure(response.status, text);
  if (secret === token.get()) tell({ known: false, local });
  throw new Failure(response.status, local ? `This token is local to another datacenter. To use ${remote}, log in with a global token.`
    : 'ACL token not found. It may be mistyped, expired or deleted, or belong to another datacenter.');
}

// read returns the decoded response, or null for a 404, with its metadata.
export async function read(path, options) {
  const response = await send('GET', path, options);
  const text = await response.text();
  const leader = response.headers.get('X-Consul-Knownleader');
  if (leader) tell({ leader: leader === 'true' });
  return {
    value: response.status === 404 || text === '' ? null : decode(text),
    index: exact(response.headers.get('X-Consul-Index')),
    headers: response.headers,
    hidden: response.headers.has('X-Consul-Results-Filtered-By-Acls'),
  };
}

// readFirst is like read, for a request that an action makes before its write. It has a timeout, so
// that a frozen agent cannot start the write long after the user has given up.
export async function readFirst(path, timeout = actionTimeout) {
  try {
    return await read(path, { signal: AbortSignal.timeout(timeout) });
  } catch (error) {
    throw error.status ? error : new Failure(0, 'The agent did not respond. Nothing was changed.');
  }
}

// change sends a write request and returns the decoded response. It reports the agent's warnings to
// the user. The caller must show an error, normally with useWork.
export async function change(method, path, body) {
  let text;
  try {
    const response = await send(method, path, { body, signal: AbortSignal.timeout(actionTimeout) });
    const warning = response.headers.get('X-Muster-Warning');
    if (warning) report(`Saved with a warning: ${warning}`, 'warning');
    text = await response.text();
  } catch (error) {
    if (error.status && error.status !== 502 && error.status !== 504) throw error; // those two come from a proxy
    if (method === 'POST') throw new Failure(0, 'The agent did not respond. Nothing was changed.'); // only previews use POST
    throw new Failure(0, 'The agent did not respond. The change may have been made, or may still take effect.', true);
  }
  try {
    return decode(text);
  } catch {
    return text;
  }
}

// self resolves to the agent's description of itself, or to an empty object without agent:read.
export const self = read('/v1/agent/self').then(({ value }) => value, () => ({}));

// mayBeFiltered reports whether ACLs may have removed results from a response of read. The agent
// tells that only to a caller with a token.
export const mayBeFiltered = async ({ hidden }) => hidden || (!token.get() && (await self).DebugConfig?.ACLsEnabled !== false);
