// The servers view: leader, replication lag and failure tolerance.

import { connection, remote } from './parts/agent.js';
import { useDoubt } from './parts/connection.js';
import { html } from './parts/html.js';
import { useHeard, usePolled } from './parts/live.js';
import { Facts, Problem, Status, byName } from './parts/parts.js';
import { link } from './parts/route.js';
import { Since, bytes, count, span } from './parts/words.js';

// tolerance describes how many more servers can fail.
export function tolerance(servers, voters) {
  if (voters === 1) return 'Failure tolerance: 0. The cluster is unavailable while this server is down. Three servers tolerate one failure.';
  if (servers === 0) return 'Failure tolerance: 0. If another server fails, the cluster loses quorum and rejects writes.';
  return `Failure tolerance: the cluster can lose ${count(servers, 'server')} and keep quorum.`;
}

// round removes the decimal places from a duration in Go's format, so "1.5s" becomes "1s".
const round = (duration) => duration.replace(/\.\d+/, '');

// isSilent reports whether the leader has no statistics for a server. The API then reports zeros.
const isSilent = (s) => !s.Healthy && s.LastTerm === 0;

// condition returns 'healthy', 'unhealthy' or 'down'. The leader also lacks statistics for a new
// server with an empty log, so a server is down only if gossip does not report it as alive either.
const condition = (s) => (s.Healthy ? 'healthy' : isSilent(s) && s.NodeStatus !== 'alive' ? 'down' : 'unhealthy');

const memberStatus = { 1: 'alive', 2: 'leaving', 3: 'left', 4: 'failed' };

// WithoutLeader lists the servers from gossip, because the Autopilot state requires a leader.
function WithoutLeader() {
  const members = usePolled('/v1/agent/members').value || [];
  const servers = members.filter((m) => !remote && m.Tags.role === 'consul').sort((a, b) => byName(a.Name, b.Name));
  return html`<div class="page"><header class="head"><h1>No cluster leader</h1><p>Writes are unavailable until a quorum of servers is restored.</p></header>
    <ul class="instances">${servers.map((m) => html`<li key=${m.Name} class="lock"><${Status} is=${m.Status === 1 ? 'passing' : 'critical'} quiet /> <b>${m.Name}</b>
      <span class="quiet"> ${memberStatus[m.Status]}, <code>${m.Addr}</code>${m.Tags.muster_version && `, version ${m.Tags.muster_version}`}</span></li>`)}</ul></div>`;
}

export function Servers() {
  const { polled, leader } = useHeard(connection);
  return polled && (leader ? html`<${WithLeader} />` : html`<${WithoutLeader} />`);
}

// useVersions returns a function that gives a server's Muster version, which only its gossip tags have.
function useVersions() {
  const { value } = usePolled(`/v1/agent/members?${new URLSearchParams(remote ? { wan: 1 } : { filter: 'Tags.role == "consul"' })}`, 10_000);
  return (server) => value?.find((m) => m.Tags.id === server.ID)?.Tags.muster_version || (value && 'unknown');
}

function WithLeader() {
  const versionOf = useVersions();
  const doubt = useDoubt();
  const { value: state, error } = usePolled('/v1/operator/autopilot/state');
  const servers = Object.values(state?.Servers || {}).sort((a, b) => (b.Status === 'leader') - (a.Status === 'leader') || a.Name.localeCompare(b.Name));
  const newest = Math.max(...servers.map((s) => s.LastIndex));
  return html`<div class="page">
    <header class="head"><h1>${state ? count(servers.length, 'server') : 'Servers'}</h1>${state && !doubt && html`<p class=${state.FailureTolerance === 0 && servers.length > 1 ? 'warning' : ''}>${tolerance(state.FailureTolerance, state.Voters?.length)}</p>`}</header>
    <${Problem} error=${error} />
    ${servers.length > 0 && html`<div class="wide"><table>
      <thead><tr><th>Server</th><th>Health</th><th>Role</th><th>Version</th><th>Voter</th><th>Lag</th><th>Last contact</th><th>Address</th></tr></thead>
      <tbody>${servers.map((s) => html`<tr key=${s.ID}>
        <th scope="row"><${Status} is=${s.Healthy ? 'passing' : 'critical'} quiet /> <a href=${link('nodes', s.Name)}>${s.Name}</a></th>
        <td class=${s.Healthy ? '' : 'critical'}>${doubt && 'was '}${condition(s)} ${!doubt && !s.StableSince.startsWith('0001') && html`<${Since} time=${s.StableSince} />`}</td>
        <td>${s.Status === 'leader' ? html`<b>leader</b>` : 'follower'}${s.NodeStatus !== 'alive' && `, ${s.NodeStatus}`}</td>
        <td>${versionOf(s)}</td>
        <td>${s.Status === 'non-voter' ? 'no' : 'yes'}</td>
        <td>${isSilent(s) ? 'unknown' : s.LastIndex < newest ? count(newest - s.LastIndex, 'entry', 'entries') : '0'}</td>
        <td>${isSilent(s) ? 'unknown' : s.Status === 'leader' ? '' : `${round(s.LastContact)} ago`}</td>
        <td><code>${s.Address}</code></td></tr>`)}</tbody></table></div>`}
    ${!remote && html`<${ThisAgent} />`}</div>`;
}

function ThisAgent() {
  const host = usePolled('/v1/agent/host').value;
  const { value: past } = usePolled('/v1/agent/metrics/history');
  return html`${(host || past) && html`<h2>This agent</h2>`}
    ${host?.Disk && html`<${Facts} of=${[['Disk', `${bytes(host.Disk.free)} free of ${bytes(host.Disk.total)}`], ['Memory', `${bytes(host.Memory.available)} free of ${bytes(host.Memory.total)}`]]} />`}
    <div class="charts">
      <${Chart} name="Requests" of=${past} field="Requests" text=${(n) => `${n.toFixed(1)}/s`} />
      <${Chart} name="Median latency" of=${past} field="Latency" text=${(n) => `${Number(n.toPrecision(2))} ms`} />
      <${Chart} name="Memory" of=${past} field="Memory" text=${bytes} />
    </div>`;
}

const width = 300;
const height = 56;

// Chart plots a metric for up to the last hour.
function Chart({ name, of, field, text }) {
  const values = (of?.Moments || []).map((moment) => moment[field]);
  if (values.length < 2) return null;
  const top = Math.max(...values);
  const points = values.map((value, i) => `${((i / (values.length - 1)) * width).toFixed(1)},${(height - (value / (top || 1)) * (height - 4)).toFixed(1)}`).join(' ');
  const now = text(values.at(-1));
  const most = `peak ${text(top)} in the last ${span(values.length * of.Seconds * 1000)}`;
  return html`<figure><figcaption>${name} <b>${now}</b></figcaption>
    <svg viewBox=${`0 0 ${width} ${height}`} preserveAspectRatio="none" role="img" aria-label=${`${name}: now ${now}, ${most}`}>
      <polyline points=${points} vector-effect="non-scaling-stroke" /></svg>
    <p class="quiet">${most}</p></figure>`;
}
