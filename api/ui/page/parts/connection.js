// Whether the page is current. The shell and all views take that from useDoubt.

import { connection, read, remote, tell, tellLost } from './agent.js';
import { html } from './html.js';
import { failing, keep, loading, moment, useHeard } from './live.js';
import { span, stamp, useNow } from './words.js';

const probe = { every: 2000, timeout: 5000 };
const leaderPoll = { every: 3000, timeout: 10_000 };
const spareDelay = 2000; // milliseconds after which ping suspects that its request has not been sent

// ping requests a file, and returns the response. The request can be stuck in the browser, if the
// requests of several windows wait for frozen servers on all six connections. Browsers have separate
// connections for requests without credentials, so ping then also sends such a request. Only its
// success counts, because a proxy may require a cookie or a client certificate.
async function ping(signal) {
  const over = new AbortController();
  signal.addEventListener('abort', () => over.abort(signal.reason), { signal: over.signal }); // Safari before 17.4 lacks AbortSignal.any
  const request = (credentials) => fetch('icon.svg', { method: 'HEAD', cache: 'no-store', credentials, signal: over.signal });
  let timer;
  const spare = new Promise((resolve) => {
    timer = setTimeout(() => request('omit').then((response) => response.ok && resolve(response), () => {}), spareDelay);
  });
  try {
    return await Promise.race([request('same-origin'), spare]);
  } finally {
    clearTimeout(timer);
    over.abort();
  }
}

// watchConnection keeps connection current. A blocking query cannot tell a hung agent from a quiet
// cluster, so the page also requests a file, which the agent serves without asking a server.
export function watchConnection() {
  keep(async (signal) => {
    const { status } = await ping(signal);
    if (status >= 500) tellLost(); // a proxy has responded in place of the agent
    else tell({ lost: null });
  }, tellLost, probe);
  keep(async (signal) => {
    const { value } = await read('/v1/status/leader', { signal });
    tell({ leader: Boolean(value), unavailable: false, polled: true });
  }, ({ status }) => status && tell({ unavailable: Boolean(remote) || status >= 500, polled: true }), leaderPoll);
}

// useDoubt returns the reason why the page may be out of date, or '' if it is current. While there
// is a reason, a view must not state that all is well.
export function useDoubt() {
  const { lost, unavailable, leader } = useHeard(connection);
  const { count } = useHeard(failing);
  if (lost) return 'Connection lost';
  if (unavailable) return remote ? `${remote} is unavailable` : 'No server responds';
  if (!leader) return 'No leader: writes are unavailable';
  return count > 0 ? 'Updates are failing' : '';
}

// State shows the connection status in the header.
export function State() {
  const doubt = useDoubt();
  const { lost, polled } = connection;
  const waiting = useHeard(loading).count > 0 || !polled;
  const now = useNow(1000);
  return html`<span class="state ${doubt ? 'lost' : waiting ? 'loading' : ''}" role="status">${doubt || (waiting ? 'Loading…' : 'Live')}${lost && html`<span aria-hidden="true"> ${span(now - lost)} ago</span>`}</span>`;
}

// Main holds the current view. While the view may be out of date, Main says so above the view, and
// removes the view's color for "passing".
export function Main({ children }) {
  const doubt = useDoubt();
  const stale = doubt && !moment.at;
  const cause = connection.lost ? `The agent has not responded since ${stamp(connection.lost)}` : doubt;
  return html`${stale && html`<p class="notice outage doubt" role="status"><b>This page is not live.</b> ${cause}. What is shown below may be out of date.</p>`}
    <main class=${stale ? 'stale' : ''}>${children}</main>`;
}
