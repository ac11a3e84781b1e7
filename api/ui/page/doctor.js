// The findings of "muster doctor".

import { html, useEffect, useState } from './html.js';
import { moment, useHeard, useRead } from './live.js';
import { Cards, Links, Problem, Status } from './parts.js';
import { count } from './words.js';

// Each examination contacts every agent, so an open overview waits a second per node, and at least 30.
const interval = (nodes) => 1000 * Math.max(30, nodes);

// useDoctor returns the latest report, and a function that requests a new one. It is not offered
// for a point in time, without operator:read, or by an agent that lacks the endpoint.
export function useDoctor(nodes = 0) {
  const { at } = useHeard(moment);
  const [round, set] = useState(0);
  const { value, error, version } = useRead(!at && '/v1/operator/doctor', round);
  const offered = !at && error?.status !== 403 && error?.status !== 404;
  const busy = version !== round;
  const refresh = () => !busy && set(round + 1);
  useEffect(() => {
    if (!offered || busy) return undefined;
    const timer = setTimeout(refresh, interval(nodes));
    return () => clearTimeout(timer);
  }, [offered, busy, round, nodes > 0]);
  return { value, error, offered, busy, refresh };
}

// causesOf returns the findings, grouped by cause. Older agents do not group them, so their
// findings are grouped by check and severity.
export function causesOf({ value, offered }) {
  if (!offered || !value) return [];
  if (value.Causes) return value.Causes;
  const groups = new Map();
  for (const f of value.Findings) {
    const key = `${f.Severity} ${f.Check}`;
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key).push(f);
  }
  const names = (findings, field) => [...new Set(findings.map((f) => f[field]).filter(Boolean))];
  return [...groups.values()].map((all) => ({ ...all[0], Nodes: names(all, 'Node'), Services: names(all, 'Service'), similar: all.slice(1) }));
}

const Remedy = ({ of: f }) => html`${f.Summary}${f.Details?.map((text) => html`<p class="quiet">${text}</p>`)}<p>${f.Fix}</p>
  ${f.Command && html`${f.RunOn && html`<p>Run on <b>${f.RunOn}</b>:</p>`}<pre class="command">${f.Command}</pre>`}`;

export const Finding = ({ of: f }) => html`<li>
  <${Status} is=${f.Severity === 'error' ? 'critical' : 'warning'} quiet /> <b>${f.Check}</b>
  ${f.Nodes?.length > 0 ? html` on <${Links} view="nodes" names=${f.Nodes} />` : f.Services && html` <${Links} view="services" names=${f.Services} />`}
  <div class="under"><${Remedy} of=${f} />
    ${f.similar?.length > 0 && html`<details><summary>${count(f.similar.length, `more ${f.Check} finding`)}</summary>${f.similar.map((s) => html`<${Remedy} of=${s} />`)}</details>`}</div></li>`;

// Findings lists the given findings, and the checks that could not run.
export function Findings({ doctor: { value, error, offered, busy, refresh }, findings }) {
  if (!offered) return null;
  const result = busy ? 'Examining the datacenter…' : value && !error && !findings.length && (value.Findings.length ? 'No other findings.' : 'No findings.');
  return html`<section class="doctor" aria-label="Doctor">
    <header><h2>Doctor</h2><span class="quiet">${result}</span><button type="button" aria-disabled=${busy} onClick=${refresh}>Check again</button></header>
    <${Problem} error=${error} />
    <${Cards} cards=${findings.map((f) => html`<${Finding} of=${f} />`)} />
    <${Cards} title="Not checked" cards=${(value?.Unchecked || []).map((u) => html`<li><b>${u.Check}</b> <span class="quiet">${u.Reason}</span></li>`)} />
  </section>`;
}

// Notes has one card for each check. It shows the first note, and the others on request.
export function Notes({ doctor: { value, offered } }) {
  const notes = (offered && value?.Notes) || [];
  const groups = [...new Set(notes.map((n) => n.Check))].map((check) => notes.filter((n) => n.Check === check));
  return html`<${Cards} title="Notes" cards=${groups.map(([first, ...more]) => html`<li key=${first.Check} class="quiet">${first.Text}
    ${more.length > 0 && html`<details><summary>${count(more.length, `more ${first.Check} note`)}</summary>${more.map((n) => html`<p>${n.Text}</p>`)}</details>`}</li>`)} />`;
}
