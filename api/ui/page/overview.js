// The overview of a datacenter. It shows the verdict, which is the overall assessment that "muster
// status" prints, followed by the other findings of "muster doctor". The agent decides the verdict,
// and selects, groups and orders the findings.

import { connection } from './parts/agent.js';
import { useDoubt } from './parts/connection.js';
import { Finding, Findings, Notes, causesOf, useDoctor } from './doctor.js';
import { html, useEffect } from './parts/html.js';
import { moment, useHeard, useLive, useRead } from './parts/live.js';
import { Cards, Links, Problem, Status, none } from './parts/parts.js';
import { link } from './parts/route.js';
import { tolerance } from './servers.js';
import { Since, When, capital, count, serviceLabel } from './parts/words.js';

const shownChanges = 8;

const icons = { critical: 'critical', warning: 'warning', ok: 'passing' }; // by severity; the others have a neutral icon

const isQuorumLoss = (f) => f.Check === 'quorum' && f.Severity === 'error';

// isInReport reports whether a finding of the doctor is about a service's health. The overview's
// own report has newer data on that.
const isInReport = (f) => ['service-down', 'service-degraded', 'service-fail-open'].includes(f.Kind);

const of = (part, whole) => `${part.toLocaleString('en')} of ${whole.toLocaleString('en')}`;

const levels = { error: 'critical', warning: 'warning', ok: 'passing' }; // the others have a neutral icon

const isAlarm = (verdict) => ['error', 'warning'].includes(verdict?.Level);

// problemsOf returns a string that differs between two overviews with different problems.
const problemsOf = (o) => JSON.stringify([o.Totals.Attention, o.Totals.Failing, o.Servers, o.Clients, o.Held, (o.Removed || []).filter((s) => s.Failed).length]);

// useVerdict returns the agent's overall assessment of the datacenter. It requests the assessment
// again whenever a new overview or a new report of the doctor arrives. The response can be delayed
// while the doctor runs. Until it arrives, a verdict on other problems is kept only if it is an alarm.
function useVerdict(live, doctor) {
  const { value, error } = useRead(live.value && '/v1/health/overview?verdict&stale', `${live.received} ${doctor.received}`);
  return value && !error && (isAlarm(value.Verdict) || problemsOf(value) === problemsOf(live.value)) ? value.Verdict : undefined;
}

// useAgreed returns the verdict, unless it reassures the user although the doctor's report shows a
// fault. The two can come from different examinations, and either can be the newer one. If they
// disagree, useAgreed requests the report again, which in turn renews the verdict.
function useAgreed(verdict, doctor) {
  const causes = causesOf(doctor);
  const contradicted = !isAlarm(verdict) && causes.some((f) => f.Urgent || (verdict?.Level === 'ok' && !f.Deliberate));
  const unexplained = verdict?.Entries.filter((e) => e.Examined).length !== causes.filter((f) => f.Urgent).length;
  const disputed = doctor.value && (contradicted || unexplained) && verdict?.Headline;
  useEffect(() => {
    if (disputed) doctor.reload();
  }, [disputed]);
  return contradicted ? undefined : verdict;
}

// headlineOf returns the level and the text of the headline. If the page may be out of date, a known
// problem is still shown, but an all-clear is not.
function headlineOf({ leaderless, doubt, error, report, verdict }) {
  if (doubt && connection.lost) return ['unknown', 'The agent does not respond'];
  if (doubt && connection.unavailable) return ['error', doubt];
  if (leaderless) return ['error', 'The cluster has no leader'];
  if (error || (doubt && !isAlarm(verdict))) return ['unknown', 'The current state is unknown'];
  if (!report) return [null, 'Overview'];
  return verdict ? [verdict.Level, verdict.Headline] : [null, 'Examining the datacenter…'];
}

function Headline(state) {
  const [level, text] = headlineOf(state);
  return html`<div class="headline ${levels[level] || ''}">${level && html`<${Status} is=${levels[level] || level} quiet />`}<h1>${text}</h1></div>`;
}

function Examined({ doctor: { value, error, examined }, verdict, doubt }) {
  if (error?.status === 403) return html`<p class="quiet">Examining the servers and hosts requires operator:read.</p>`;
  if (!value || moment.at) return null;
  const { Warnings, FailureTolerance } = value.Verdict || {};
  const facts = [Warnings > 0 && count(Warnings, 'warning that may be intended', 'warnings that may be intended'), value.Unchecked.length > 0 ? 'incomplete' : verdict?.NotExamined[0]];
  return html`${FailureTolerance >= 0 && !doubt && html`<p class=${FailureTolerance === 0 ? 'warning' : 'quiet'}>${tolerance(FailureTolerance)}</p>`}
    <p class="quiet">Examined <${When} time=${examined} />${facts.filter(Boolean).map((text) => ` · ${text}`)}</p>`;
}

// Absent renders up to three cards for things that are not in the catalog: lost services, drains
// whose node or instance is missing, and deregistered services.
function Absent({ removed, drains = [] }) {
  const card = (icon, title, view, names, after, hint) => names.length > 0
    && html`<li><${Status} is=${icon} quiet /> ${title}: <${Links} view=${view} names=${names} after=${after} />${hint && html`<p class="under quiet">${hint}</p>`}</li>`;
  const lost = removed.filter((s) => s.Failed);
  const detail = (text) => text && html`<span class="quiet">(${text})</span>`;
  return html`<${Cards} title="Absent" cards=${[
    card('warning', 'Lost the last instance', 'services', lost.map((s) => s.Service), (i) => detail(html`on ${lost[i].Node}, <${When} time=${lost[i].Time} />`),
      'If that is intended, a traffic rule with weight 0 ends this warning. Remove it before instances return.'),
    card('planned', html`<a href=${link('nodes', '', { drains: '' })}>Drained</a> and not in the catalog`, 'nodes', drains.map((d) => d.Node),
      (i) => detail([drains[i].ServiceID, drains[i].Reason].filter(Boolean).join(': '))),
    card('info', 'Deregistered within the past hour', 'services', removed.filter((s) => !s.Failed).map((s) => s.Service)),
  ].filter(Boolean)} />`;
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
  const reason = useDoubt();
  const doubt = !at && reason;
  const doctor = useDoctor();
  const report = value?.Totals.Nodes > 0 && value;
  const verdict = useAgreed(useVerdict(live, doctor), doctor);
  const findings = causesOf(doctor).filter((f) => f.Urgent || !(report && !error && isInReport(f)));
  const faults = findings.filter((f) => f.Urgent).sort((a, b) => isQuorumLoss(b) - isQuorumLoss(a));
  const removed = (report?.Removed || []).filter((s) => !faults.some((f) => f.Services?.includes(s.Service)));
  return html`<header class="head"><a class="back" href=${link('services')}>All services</a>
      <${Headline} leaderless=${leaderless} doubt=${doubt} error=${error} report=${report} verdict=${verdict} />
      ${value && html`<p class="quiet">${report ? `${doubt ? 'Last known: ' : ''}${totals(report)}` : none('services', { hidden: value.Restricted })}</p>`}<${Examined} doctor=${doctor} verdict=${verdict} doubt=${doubt} /></header>
    <${Problem} error=${error} />
    ${report && (leaderless || error) && html`<p class="problem" role="status">This is the last known state. Later failures and recoveries are missing.</p>`}
    <${Cards} title="Faults" cards=${faults.map((f) => html`<${Finding} of=${f} />`)} />
    ${report && html`<${Causes} report=${report} /><${Absent} removed=${removed} drains=${report.AbsentDrains} />`}
    <${Findings} doctor=${doctor} findings=${findings.filter((f) => !f.Urgent)} />
    ${report && html`<${Changes} report=${report} />`}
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
  const title = c.Service ? html`<a href=${link('services', c.Service)}>${serviceLabel(c.Service)}</a> ${c.Services.map(availability)}`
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
  <span>${c.Service ? html`<a href=${link('services', c.Service)}>${serviceLabel(c.Service)}</a>: ${c.Text}` : c.Node && c.Count === 1 ? html`<a href=${link('nodes', c.Node)}>${capital(c.Text)}</a>` : capital(c.Text)}</span>
  <span class="quiet"><${When} time=${c.Time} /></span></li>`;
