// The findings of "muster doctor".

import { read } from './parts/agent.js';
import { Advice, Command, Note, endsWithCommand } from './parts/commands.js';
import { useDoubt } from './parts/connection.js';
import { html, useEffect, useState } from './parts/html.js';
import { moment, useHeard, useRead } from './parts/live.js';
import { Cards, Links, Problem, Status } from './parts/parts.js';
import { count } from './parts/words.js';

// interval returns the milliseconds between requests for the doctor's report. Servers reuse a
// recent report for all callers, and say in shared when it may change.
const interval = (shared) => 1000 * (shared?.RefreshSeconds || 30);

// useDoctor returns the doctor's latest report. Its function refresh starts a new examination, and
// reload requests the servers' recent report at once. No report is available for a past point in
// time, or without operator:read. If wanted is false, useDoctor sends no request.
export function useDoctor(wanted = true) {
  const { at } = useHeard(moment);
  const [round, set] = useState({ fresh: false });
  const path = '/v1/operator/doctor';
  const { value, error, version, received } = useRead(wanted && !at && path, round,
    async (signal) => ({ ...await read(round.fresh ? path : `${path}?recent`, { signal }), received: Date.now() }));
  const offered = wanted && !at && error?.status !== 403;
  const pending = version !== round;
  useEffect(() => {
    if (!offered || pending) return undefined;
    const timer = setTimeout(() => set({ fresh: false }), interval(round.fresh && value?.Verdict ? { RefreshSeconds: 1 } : value?.Verdict));
    return () => clearTimeout(timer);
  }, [offered, pending, round]);
  const busy = pending && (round.fresh || !version);
  const examined = value && new Date(received - 1000 * (value.Verdict?.AgeSeconds || 0)).toISOString();
  return { value, error, offered, busy, examined, received, refresh: () => !busy && set({ fresh: true }), reload: () => !busy && set({ fresh: false }) };
}

// causesOf returns the findings, grouped by cause.
export const causesOf = ({ value, offered }) => (offered && value?.Causes) || [];

const Remedy = ({ of: f }) => html`${f.Details?.map((text) => html`<div class="quiet"><${Note} text=${text} /></div>`)}<${Advice} text=${f.Fix} />
  ${f.Command && html`${f.RunOn ? html`<p>Run on <b>${f.RunOn}</b>:</p>` : endsWithCommand(f.Fix) && html`<p>To investigate, run:</p>`}<${Command} text=${f.Command} />`}`;

export const Finding = ({ of: f }) => html`<li class="finding">
  <${Status} is=${f.Severity === 'error' ? 'critical' : 'warning'} quiet /> <b>${f.Summary}</b>
  <div class="under">
    ${f.Nodes?.length > 0 ? html`<p class="quiet">On <${Links} view="nodes" names=${f.Nodes} /></p>`
    : f.Services?.length > 0 && html`<p class="quiet">Affects <${Links} view="services" names=${f.Services} /></p>`}
    <${Remedy} of=${f} /></div></li>`;

// Findings lists the given findings, and the checks that could not run.
export function Findings({ doctor: { value, error, offered, busy, refresh }, findings }) {
  const doubt = useDoubt();
  if (!offered) return null;
  const result = busy ? 'Examining the datacenter…' : value && !error && !doubt && !findings.length && (value.Findings.length ? 'No other findings.' : 'No findings.');
  return html`<section class="doctor" aria-label="Doctor">
    <header><h2>Doctor</h2><span class="quiet">${result}</span><button type="button" aria-disabled=${busy} onClick=${refresh}>Check again</button></header>
    <${Problem} error=${error} />
    <${Cards} cards=${findings.map((f) => html`<${Finding} of=${f} />`)} />
    <${Cards} title="Not checked" cards=${(value?.Unchecked || []).map((u) => html`<li><b>${u.Check}</b><div class="quiet"><${Advice} text=${u.Reason} /></div></li>`)} />
  </section>`;
}

// Notes renders one card for each of the doctor's checks that has notes. A card shows its first
// note, and the others on request.
export function Notes({ doctor: { value, offered } }) {
  const notes = (offered && value?.Notes) || [];
  const groups = [...new Set(notes.map((n) => n.Check))].map((check) => notes.filter((n) => n.Check === check));
  return html`<${Cards} title="Notes" cards=${groups.map(([first, ...more]) => html`<li key=${first.Check} class="quiet"><${Note} text=${first.Text} />
    ${more.length > 0 && html`<details><summary>${count(more.length, `more ${first.Check} note`)}</summary>${more.map((n) => html`<${Note} text=${n.Text} />`)}</details>`}</li>`)} />`;
}
