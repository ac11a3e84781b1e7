// The cause and duration of an instance's failure, shown in its row.

import { name as escape } from './parts/agent.js';
import { byStatus, checkStatus, statusPhrase } from './parts/health.js';
import { html, useMemo } from './parts/html.js';
import { moment, usePaced, useRead } from './parts/live.js';
import { Since, count, short } from './parts/words.js';

const explainedPerSecond = 500; // instances per second; one /v1/catalog/why response covers all instances of a service

// failing returns an entry's failing checks, worst first. Among equals, the node's come first,
// because a failed node explains the rest.
const failing = (entry) => entry.Checks.filter((c) => c.Type !== 'drain' && c.Status !== 'passing')
  .sort((a, b) => byStatus(a, b) || Boolean(a.ServiceID) - Boolean(b.ServiceID));

const keyOf = (node, check) => JSON.stringify([node, check.CheckID, check.Status]);

// useFailingSince returns a function that looks up since when a check has had its current status.
// If the status is older than the servers' history, the function returns the start of the history
// instead.
export function useFailingSince(service, entries) {
  // Include ModifyIndex, so that a new failure of the same check triggers a new request.
  const checks = useMemo(() => entries.flatMap((e) => failing(e).map((c) => keyOf(e.Node.Node, c) + c.ModifyIndex)).join(), [entries]);
  const version = usePaced(checks, (1000 * entries.length) / explainedPerSecond);
  const { value: why } = useRead(!moment.at && version && `/v1/catalog/why/${escape(service)}?stale`, version);
  const times = useMemo(() => new Map(why?.Instances.flatMap((i) => i.Checks
    .map((c) => [keyOf(i.Node, c), { time: c.Turned.Time || why.History.Time, atLeast: !c.Turned.Time }]))), [why]);
  return (node, check) => times.get(keyOf(node, check));
}

// Exclusion shows the reason of an instance's drain, or that its weight is 0.
export function Exclusion({ entry }) {
  const check = entry.Checks.find((c) => c.Type === 'drain');
  return check && html`<p class="failure">${short(check.Notes)}</p>`;
}

// Failure shows an instance's worst check with its output, or the reason for its maintenance mode.
// since is optional, and is the function that useFailingSince returns.
export function Failure({ entry, since }) {
  const [check, ...more] = failing(entry);
  if (!check) return null;
  const began = since?.(entry.Node.Node, check);
  const detail = (check.Type === 'maintenance' ? check.Notes : check.Output).trim();
  const [subject, state] = check.CheckID === 'serfHealth' && check.Status === 'critical' ? [`Node ${entry.Node.Node}`, 'down'] : [`${check.Name || check.CheckID}${check.ServiceID ? '' : ' (node check)'}`, statusPhrase(check)];
  return html`<p class="failure"><span class=${checkStatus(check)}>${subject} ${began?.time ? html`has been ${state} <${Since} ...${began} />` : `is ${state}`}</span>
    ${detail && `: ${short(detail)}`}${more.length > 0 && html`<span class="quiet"> (and ${count(more.length, 'more check')})</span>`}</p>`;
}
