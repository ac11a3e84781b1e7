// The overview of a datacenter. It shows the report behind "muster status", followed by the
// findings of "muster doctor". The agent groups and orders both.

import { connection } from './agent.js';
import { Finding, Findings, Notes, causesOf, useDoctor } from './doctor.js';
import { html } from './html.js';
import { moment, useHeard, useLive } from './live.js';
import { Cards, Links, Problem, Status, none } from './parts.js';
import { link } from './route.js';
import { Since, When, capital, count } from './words.js';

const shownChanges = 8;

const icons = { critical: 'critical', warning: 'warning', ok: 'passing' }; // by severity; the others have a neutral icon

const isQuorumLoss = (f) => f.Check === 'quorum' && f.Severity === 'error';

// The report has newer data on these kinds of findings.
const isInReport = (f) => (f.Kind ? ['service-down', 'service-degraded', 'service-fail-open'].includes(f.Kind) : f.Check === 'service');

const of = (part, whole) => `${part.toLocaleString('en')} of ${whole.toLocaleString('en')}`;

function headline({ Totals, Services: services, Servers, Clients, Restricted }) {
  const down = Totals.Down - services.filter((s) => s.Available === 0 && s.FailOpen).length; // those still get traffic
  const rest = Totals.Attention - down;
  const need = rest === 1 ? 'needs attention' : 'need attention';
  if (down > 0) return `${count(down, 'service is', 'services are')} down${rest > 0 ? `, and ${rest.toLocaleString('en')} more ${need}` : ''}`;
  if (rest > 0) return `${count(rest, 'service')} ${need}`;
  const failed = Servers.Total - Servers.Alive + Clients.Total - Clients.Alive;
  return `All ${Restricted ? 'visible ' : ''}instances are available${failed > 0 ? `, but ${count(failed, 'agent is', 'agents are')} down` : ''}`;
}

function totals({ Totals: t, Servers, Clients, Restricted }) {
  const alive = (agents, noun) => agents.Total > 0 && `${agents.Alive} of ${count(agents.Total, noun)} alive`;
  return [`${count(t.Services, 'service')} with ${t.Available.toLocaleString('en')} of ${count(t.Instances, 'instance')} available`,
    alive(Servers, 'server'), alive(Clients, 'client agent'), Restricted && 'limited to what your token may read'].filter(Boolean).join(' · ');
}

export function Overview() {
  const live = useLive('/v1/health/overview', { unindexed: true });
  const { value, error } = live;
  const { at } = useHeard(moment);
  const leaderless = !useHeard(connection).leader && !at;
  const doctor = useDoctor(value?.Totals.Nodes);
  const report = value?.Totals.Nodes > 0 && value;
  const findings = causesOf(doctor).filter((f) => !(report && !report.Limited && !error && isInReport(f)));
  return html`<header class="head"><a class="back" href=${link('services')}>All services</a>
      <h1>${leaderless ? 'The cluster has no leader' : report && !error ? headline(report) : 'Overview'}</h1>
      ${value && html`<p class="quiet">${report ? totals(report) : none('services', { hidden: value.Restricted })}</p>`}</header>
    <${Problem} error=${error} />
    ${report && (leaderless || error) && html`<p class="problem" role="status">This is the last known state. Later failures and recoveries are missing.</p>`}
    <${Cards} cards=${findings.filter(isQuorumLoss).map((f) => html`<${Finding} of=${f} />`)} />
    ${report && (report.Limited ? html`<${Services} report=${report} />` : html`<${Causes} report=${report} /><${Changes} report=${report} />`)}
    <${Findings} doctor=${doctor} findings=${findings.filter((f) => !isQuorumLoss(f))} />
    <${Notes} doctor=${doctor} />`;
}

function Causes({ report }) {
  const more = report.Totals.Causes - report.Causes.length;
  return html`<${Cards} title="Causes" cards=${report.Causes.map((c) => html`<${Cause} cause=${c} report=${report} />`)} />
    ${more > 0 && html`<p class="quiet">and ${count(more, 'more cause')}</p>`}`;
}

function Cause({ cause: c, report }) {
  const failsOpen = (s) => report.Services.some(({ Name, FailOpen }) => FailOpen && Name === s.Name);
  const isDown = (s) => s.Available === 0 && !failsOpen(s);
  const availability = (s) => html`<span class=${isDown(s) ? 'critical' : 'quiet'}>${of(s.Available, s.Total)}${c.Service && ' available'}${failsOpen(s) && ', failing open'}</span>`;
  const since = c.Since || report.HistoryBegins;
  const text = capital(c.Text);
  const title = c.Service ? html`<a href=${link('services', c.Service)}>${c.Service}</a> ${c.Services.map(availability)}`
    : c.NodeCount === 1 ? html`<a href=${link('nodes', c.Nodes[0])}>${text}</a>` : text;
  const facts = [c.Service ? text : `Affects ${count(c.Instances, 'instance')} of ${count(c.ServiceCount, 'service')}`, !c.Service && c.Canaries > 0 && `including ${count(c.Canaries, 'canary', 'canaries')}`];
  return html`<li class="entry"><${Status} is=${icons[c.Severity] || c.Severity} quiet /><b>${title}</b>
    <span class="quiet">${since && !moment.at && html`<${Since} time=${since} atLeast=${!c.Since} />`}</span>
    <div>${facts.filter(Boolean).join(', ')}
      ${!c.Service && c.ServiceCount > 0 && html`: <${Links} view="services" names=${c.Services.map((s) => s.Name)} total=${c.ServiceCount} after=${(i) => availability(c.Services[i])} />`}
      ${c.Output && html`<pre>${c.Output.trim()}</pre>`}
      ${c.NodeCount > 1 && html`<p class="quiet">On <${Links} view="nodes" names=${c.Nodes} total=${c.NodeCount} /></p>`}</div></li>`;
}

function Changes({ report }) {
  const cards = report.Changes.map((c) => html`<${Change} of=${c} />`);
  return html`<${Cards} title="Recent changes" cards=${cards.slice(0, shownChanges)} />
    ${cards.length > shownChanges && html`<details class="earlier"><summary>${count(cards.length - shownChanges, 'earlier change')}</summary><${Cards} cards=${cards.slice(shownChanges)} /></details>`}`;
}

const Change = ({ of: c }) => html`<li class="entry change"><${Status} is=${icons[c.Severity] || c.Severity} quiet />
  <span>${c.Service ? html`<a href=${link('services', c.Service)}>${c.Service}</a>: ${c.Text}` : c.Node && c.Count === 1 ? html`<a href=${link('nodes', c.Node)}>${capital(c.Text)}</a>` : capital(c.Text)}</span>
  <span class="quiet"><${When} time=${c.Time} /></span></li>`;

// Services replaces the causes and changes, which older servers do not report.
function Services({ report }) {
  const failing = report.Services.filter((s) => s.Available < s.Total || s.Warning > 0);
  const more = report.Totals.Attention - failing.length;
  return html`<p class="quiet">Causes and recent changes require servers of version 0.7 or later. Select a service to see why its instances fail.</p>
    <${Cards} title="Services that need attention" cards=${failing.map((s) => html`<li key=${s.Name}>
      <${Status} is=${s.Available === 0 && !s.FailOpen ? 'critical' : 'warning'} quiet /> <a href=${link('services', s.Name)}>${s.Name}</a>
      <span class="quiet"> ${[`${of(s.Available, s.Total)} available`, s.Drained && `${s.Drained} drained`, s.Warning && `${s.Warning} with warnings`, s.FailOpen && 'failing open'].filter(Boolean).join(', ')}</span></li>`)} />
    ${more > 0 && html`<p class="quiet">and ${count(more, 'more service')}</p>`}`;
}
