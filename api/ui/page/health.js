// The health of a service, derived from its entry in /v1/health/summary.

import { html } from './html.js';
import { byName, worst } from './parts.js';

export const total = (s) => s.Passing + s.Warning + s.Critical;

export const allDrained = (s) => s.Drained === total(s);

// isOutage reports whether a service has no available instance.
export const isOutage = (s) => allDrained(s) || (s.Critical === total(s) && !s.FailOpen);

// isAvailable reports whether a service certainly has an available instance. The summary does not
// say which instances are drained, so a service can be neither available nor an outage.
export const isAvailable = (s) => !allDrained(s) && (s.FailOpen || s.Passing > (s.Drained || 0));

// statusOf is critical only for an outage.
export const statusOf = (s) => (isOutage(s) ? 'critical' : s.FailOpen || s.Critical ? 'warning' : worst(s));

export const order = { critical: 0, warning: 1, none: 2, passing: 3 };

const rank = (s) => (isOutage(s) ? -2 : s.FailOpen ? -1 : order[worst(s)]);

// byHealth sorts outages first, then services that fail open, then by the worst status.
export const byHealth = (a, b) => rank(a) - rank(b) || byName(a.Name, b.Name);

// Health renders the number of passing instances, unless the traffic policy overrides their health.
export function Health({ of: s }) {
  if (allDrained(s) || s.FailOpen) return html`<span class="tally"><b class="critical">${allDrained(s) ? 'drained' : 'failing open'}</b></span>`;
  return html`<span class="tally">${isOutage(s) && html`<b class="critical">outage</b> `}${s.Passing === total(s) ? s.Passing : html`<b>${s.Passing}</b> of ${total(s)}`}<span class="unseen"> passing</span></span>`;
}
