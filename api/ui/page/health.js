// The health of a service, derived from its entry in /v1/health/summary.

import { html } from './html.js';
import { byName } from './parts.js';
import { count } from './words.js';

export const total = (s) => s.Passing + s.Warning + s.Critical;

const allDrained = (s) => s.Drained === total(s);

// isOutage reports whether discovery returns no instance of a service.
const isOutage = (s) => allDrained(s) || (s.Available === 0 && !s.FailOpen);

const shareLost = (s) => 1 - s.Available / total(s);

// statusOf returns the status of a service: critical for an outage, and warning if any instance is
// unavailable or has a warning.
export const statusOf = (s) => (isOutage(s) ? 'critical' : shareLost(s) > 0 || s.Warning ? 'warning' : 'passing');

export const order = { critical: 0, warning: 1, none: 2, passing: 3 };

// byHealth sorts outages first, then by the share of unavailable instances.
export const byHealth = (a, b) => order[statusOf(a)] - order[statusOf(b)] || shareLost(b) - shareLost(a) || byName(a.Name, b.Name);

// Health renders the number of available instances, and the state of canaries and drains.
export function Health({ of: s }) {
  const alarm = allDrained(s) ? 'drained' : s.FailOpen ? 'failing open' : isOutage(s) && 'outage';
  return html`${s.Canaries > 0 && html`<span class="badge" title=${count(s.Canaries, 'canary instance')}>canary</span>`}
    ${s.Drained > 0 && !alarm && html`<span class="badge">${s.Drained} drained</span>`}
    <span class="tally">${alarm && html`<b class="critical">${alarm}</b> `}${shareLost(s) > 0 ? html`<b>${s.Available}</b> of ${total(s)}` : s.Available}<span class="unseen"> available</span></span>`;
}
