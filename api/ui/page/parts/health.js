// The health of a service, derived from its entry in /v1/health/summary.

import { html } from './html.js';
import { byName } from './parts.js';
import { count, short } from './words.js';

export const total = (s) => s.Passing + s.Warning + s.Critical;

const allDrained = (s) => s.Drained === total(s);

// isOutage reports whether discovery returns no instance of a service.
const isOutage = (s) => allDrained(s) || (s.Available === 0 && !s.FailOpen);

const shareLost = (s) => 1 - s.Available / total(s);

// statusOf returns the status of a service: critical for an outage, and warning if any instance is
// unavailable or has a warning.
export const statusOf = (s) => (isOutage(s) ? 'critical' : shareLost(s) > 0 || s.Warning ? 'warning' : 'passing');

export const order = { critical: 0, warning: 1, unknown: 2, none: 3, passing: 4 };

// checkStatus returns a check's status as a key of order. The catalog accepts any string as a
// status, and all but three are unknown.
export const checkStatus = (c) => (['passing', 'warning', 'critical'].includes(c.Status) ? c.Status : 'unknown');

// statusPhrase returns the words that complete "the check is".
export const statusPhrase = (c) => (checkStatus(c) === 'unknown' ? `in the unknown status “${short(c.Status, 64)}”` : c.Status);

// byStatus sorts checks with the worst first.
export const byStatus = (a, b) => order[checkStatus(a)] - order[checkStatus(b)];

// byHealth sorts outages first, then by the share of unavailable instances.
export const byHealth = (a, b) => order[statusOf(a)] - order[statusOf(b)] || shareLost(b) - shareLost(a) || byName(a.Name, b.Name);

// Health renders the number of available instances, and the state of canaries and drains.
export function Health({ of: s }) {
  const alarm = allDrained(s) ? 'drained' : s.FailOpen ? 'failing open' : isOutage(s) && 'outage';
  return html`${s.Canaries > 0 && html`<span class="badge" title=${count(s.Canaries, 'canary instance')}>canary</span>`}
    ${s.Drained > 0 && !alarm && html`<span class="badge">${s.Drained} drained</span>`}
    <span class="tally">${alarm && html`<b class="critical">${alarm}</b> `}${shareLost(s) > 0 ? html`<b>${s.Available}</b> of ${total(s)}` : s.Available}<span class="unseen"> available</span></span>`;
}
