// The overview of a datacenter: outages first, then the findings of "muster doctor", then the
// other services and nodes with failing checks, and last the doctor's notes.

import { Finding, Findings, Notes, Remedy, useDoctor } from './doctor.js';
import { allDrained, byHealth, isAvailable, isOutage, order, statusOf, total } from './health.js';
import { html, useMemo } from './html.js';
import { useRead } from './live.js';
import { Cards, Problem, Status, none } from './parts.js';
import { link } from './route.js';
import { count, short } from './words.js';

const checksPerCard = 3;

const fold = (name = '') => name.toLowerCase();

// useFailing returns a function that lists the failing checks of a service or of a node itself.
function useFailing(wanted, index) {
  const critical = useRead(wanted && '/v1/health/state/critical?stale', index);
  const warning = useRead(wanted && '/v1/health/state/warning?stale', index);
  const groups = useMemo(() => {
    const found = new Map();
    for (const c of [...critical.value || [], ...warning.value || []]) {
      const owner = fold(c.ServiceName ? `service/${c.ServiceName}` : `node/${c.Node}`);
      if (!found.has(owner)) found.set(owner, []);
      if (c.Type !== 'drain') found.get(owner).push(c);
    }
    return found;
  }, [critical.value, warning.value]);
  return [(kind, name) => groups.get(fold(`${kind}/${name}`)) || [], critical.error || warning.error];
}

// arrange merges the live summary with the doctor's findings, which may be older. A service that
// both report appears once, and an outage that has ended is dropped unless the summary is outdated.
function arrange(summary, outdated, findings = []) {
  const known = new Set((summary?.Services || []).map((s) => fold(s.Name)));
  const reported = new Map(findings.filter(isServiceOutage).map((f) => [fold(f.Service), f]));
  const services = (summary?.Services || []).map((s) => ({ ...s, finding: (outdated || !isAvailable(s)) && reported.get(fold(s.Name)) }))
    .filter((s) => s.finding || statusOf(s) !== 'passing').sort(byHealth);
  const rest = findings.filter((f) => f.Check !== 'service' || !known.has(fold(f.Service)));
  const down = (s) => s.finding || isOutage(s);
  return {
    quorum: rest.filter(isQuorumLoss),
    outages: services.filter(down),
    unlisted: rest.filter(isServiceOutage),
    others: rest.filter((f) => !isServiceOutage(f) && !isQuorumLoss(f)),
    degraded: services.filter((s) => !down(s)),
    nodes: (summary?.Nodes || []).filter((n) => n.Status !== 'passing').sort((a, b) => order[a.Status] - order[b.Status]),
  };
}

const isQuorumLoss = (f) => f.Check === 'quorum' && f.Severity === 'error';
const isServiceOutage = (f) => f.Check === 'service' && f.Severity === 'error'; // a warning means failing open

function headline(outages, others) {
  const parts = [outages > 0 && count(outages, 'outage'), others > 0 && count(others, outages > 0 ? 'other problem' : 'problem')];
  return `${parts.filter(Boolean).join(' and ')} ${outages + others === 1 ? 'needs' : 'need'} attention`;
}

export function Overview({ summary }) {
  const { value, index } = summary;
  const doctor = useDoctor(value?.Nodes.length);
  const { quorum, outages, unlisted, others, degraded, nodes } = useMemo(() => arrange(value, summary.error, doctor.value?.Findings), [value, summary.error, doctor.value]);
  const [failing, error] = useFailing(outages.length + degraded.length + nodes.length > 0, index);
  const back = html`<a class="back" href=${link('services')}>All services</a>`;
  const visible = value?.Nodes.length > 0;
  if (!visible && !doctor.value) return html`${back}${value && html`<p class="empty">${none('nodes', summary)}</p>`}<${Findings} doctor=${doctor} findings=${[]} />`;
  const finding = (f) => html`<${Finding} of=${f} />`;
  const service = (s) => html`<${Service} key=${s.Name} of=${s} checks=${failing('service', s.Name)} />`;
  const down = [...quorum.map(finding), ...outages.map(service), ...unlisted.map(finding)];
  const problems = others.length + degraded.length + nodes.length;
  return html`<header class="head">${back}<h1>${down.length + problems > 0 ? headline(down.length, problems) : visible ? 'All checks are passing' : 'Overview'}</h1>
      ${visible && html`<p class="quiet">${count(value.Services.length, 'service')} with ${count(value.Nodes.reduce((n, s) => n + total(s), 0), 'instance')} on ${count(value.Nodes.length, 'node')}</p>`}</header>
    <${Problem} error=${error} />
    <${Cards} title="Outages" cards=${down} />
    <${Findings} doctor=${doctor} findings=${others} />
    <${Cards} title="Nodes with failing checks" cards=${nodes.map((n) => html`<li key=${n.Name}>
      <${Status} is=${n.Status} quiet /> <a href=${link('nodes', n.Name)}>${n.Name}</a><span class="quiet"> ${count(total(n), 'instance')}</span>
      <${Checks} of=${failing('node', n.Name)} /></li>`)} />
    <${Cards} title="Degraded services" cards=${degraded.map(service)} />
    <${Notes} doctor=${doctor} />`;
}

function describe(s) {
  if (allDrained(s)) return 'all instances are drained';
  return `${s.FailOpen ? 'failing open, ' : ''}${s.Passing} of ${count(total(s), 'instance')} passing${s.Drained ? `, ${s.Drained} drained` : ''}`;
}

const Service = ({ of: s, checks }) => html`<li>
  <${Status} is=${s.finding ? 'critical' : statusOf(s)} quiet /> <a href=${link('services', s.Name)}>${s.Name}</a><span class="quiet"> ${describe(s)}</span>
  <${Checks} of=${checks} />${s.finding && html`<${Remedy} of=${s.finding} />`}</li>`;

const Checks = ({ of }) => html`${of.slice(0, checksPerCard).map((c) => html`<div key=${`${c.Node}\n${c.CheckID}`} class="under">
    ${c.ServiceName && html`<a href=${link('services', c.ServiceName, { instance: `${c.Node}/${c.ServiceID}` })}>${c.ServiceID}</a> on ${c.Node}: `}${c.Name || c.CheckID} is ${c.Status}
    ${c.Output && html`<pre>${short(c.Output.trim(), 300)}</pre>`}</div>`)}
  ${of.length > checksPerCard && html`<div class="under quiet">and ${count(of.length - checksPerCard, 'more check')}</div>`}`;
