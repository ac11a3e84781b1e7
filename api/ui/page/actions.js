// Actions on instances and nodes. Each asks for confirmation first.

import { change, mayBeFiltered, name as escape, remote, report } from './parts/agent.js';
import { DrainNode } from './drains.js';
import { checksOf, describeSessions, lookUp } from './parts/effects.js';
import { html, useState } from './parts/html.js';
import { useRead } from './parts/live.js';
import { Action, confirm } from './parts/parts.js';
import { useDenied } from './parts/rights.js';
import { count, useNow } from './parts/words.js';

const maintenance = '_service_maintenance:';

const memberLeft = 3; // the Status of a member that has left
const memberPause = 5000; // milliseconds between reads of a member

// InstanceActions renders the actions for an instance. If the instance belongs to another agent
// that is alive, it offers none, because that agent's anti-entropy sync would undo the change.
export function InstanceActions({ service, instance: i }) {
  const denied = useDenied('service', service);
  const out = i.Checks.some((c) => c.CheckID === maintenance + i.ServiceID);
  const alive = i.Checks.some((c) => c.CheckID === 'serfHealth' && c.Status === 'passing');
  if (!i.Local && alive) return html`<p class="quiet">This instance is managed by the agent on ${i.Node}. To change it, use that agent's Web UI or CLI.</p>`;
  if (denied) return html`<p class="quiet">${denied}</p>`;
  const maintain = async () => {
    const answer = await confirm(out
      ? { title: `Disable maintenance for ${i.ServiceID}?`, text: ['The instance becomes available again if its other checks pass.'], button: 'Disable' }
      : { title: `Enable maintenance for ${i.ServiceID}?`, text: ['The instance is excluded from service discovery until maintenance is disabled. Its process and checks keep running.'], button: 'Enable', reason: true });
    if (answer) await change('PUT', `/v1/agent/service/maintenance/${escape(i.ServiceID)}?enable=${!out}&reason=${escape(answer.reason || '')}`);
  };
  const deregister = async () => {
    const text = ['The instance is removed from the catalog. Its process is not stopped.'];
    if (i.Local?.FromFile) text.push('It is defined in a configuration file, so the agent will register it again on reload or restart.');
    if (!i.Local && !i.Shared) text.push(`${i.Node} has no reachable agent. An agent that returns with this instance will register it again.`);
    const own = i.Checks.filter((c) => c.Scope === 'service').map((c) => c.CheckID);
    if (own.length > 0) text.push(...await describeSessions(i.Node, (s) => checksOf(s).some((id) => own.includes(id))));
    if (!await confirm({ title: `Deregister ${i.ServiceID}?`, text, button: 'Deregister' })) return;
    await (i.Local ? change('PUT', `/v1/agent/service/deregister/${escape(i.ServiceID)}`)
      : change('PUT', '/v1/catalog/deregister', { Datacenter: remote, Node: i.Node, ServiceID: i.ServiceID }));
  };
  return html`<div class="buttons">
      ${i.Local && html`<${Action} action=${maintain}>${out ? 'Disable maintenance' : 'Enable maintenance'}<//>`}
      <${Action} action=${deregister}>Deregister<//>
    </div>`;
}

// describeVote says what the removal of an agent does to the Raft configuration.
async function describeVote(node) {
  const servers = (await lookUp('/v1/operator/raft/configuration'))?.value?.Servers;
  if (!servers) return ['The list of servers could not be read. If the node is a server, it also loses its vote.'];
  const own = servers.find((s) => s.Node === node);
  if (!own?.Voter) return own ? ['The node is a server without a vote, and is also removed from the Raft configuration.'] : [];
  const voters = servers.filter((s) => s.Voter).length - 1;
  return [`The node is a server, and also loses its vote. That leaves ${count(voters, 'voter')}, and a quorum needs ${Math.floor(voters / 2) + 1}.`];
}

// prune removes an agent that has failed or left from the member list, and thereby from the catalog
// and the Raft configuration.
const prune = (node) => change('PUT', `/v1/agent/force-leave/${escape(node)}?prune`);

// LeftMember offers to remove the agent of a node that is not in the catalog, if that agent is still
// listed as having left.
export function LeftMember({ node }) {
  const [pruned, set] = useState(0);
  const query = new URLSearchParams({ filter: `Name == ${JSON.stringify(node)}` });
  const left = useRead(`/v1/agent/members?${query}`, `${pruned} ${useNow(memberPause)}`).value?.[0]?.Status === memberLeft;
  const denied = useDenied(left && 'operator');
  const remove = async () => {
    const text = ['The cluster forgets this agent, and no longer reports that it is missing. If the agent returns, it can join again.', ...await describeVote(node)];
    if (!await confirm({ title: `Remove ${node} from the member list?`, text, button: 'Remove' })) return;
    await prune(node);
    report(`Removed ${node} from the member list.`, 'done');
    set(pruned + 1);
  };
  return left && html`<p>Its agent has left the cluster, but is still in the member list.</p>
    ${denied ? html`<p class="quiet">${denied}</p>` : html`<div class="buttons"><${Action} action=${remove}>Remove from the member list<//></div>`}`;
}

// NodeActions renders the actions for a node. own is the node of the agent that serves the UI. A
// shared node, which has no agent of its own, cannot be deregistered while it has instances.
export function NodeActions({ node, own, checks, drain, shared, empty }) {
  const out = checks.some((c) => c.CheckID === '_node_maintenance');
  const liveness = checks.find((c) => c.CheckID === 'serfHealth');
  const gone = (!shared || empty) && (!liveness || (liveness.Status !== 'passing' && !remote)); // force-leave acts only on the agent's datacenter
  const fixed = useDenied('node', node);
  const kept = useDenied(gone && (liveness ? 'operator' : 'node'), liveness ? '' : node);
  const maintain = async () => {
    const answer = await confirm(out
      ? { title: `Disable maintenance for ${node}?`, text: ['Its instances become available again if their checks pass.'], button: 'Disable' }
      : { title: `Enable maintenance for ${node}?`, text: ['All its instances are excluded from service discovery until maintenance is disabled.'], button: 'Enable', reason: true });
    if (answer) await change('PUT', `/v1/agent/maintenance?enable=${!out}&reason=${escape(answer.reason || '')}`);
  };
  const deregister = async () => {
    const [instances, vote, sessions] = await Promise.all([lookUp(`/v1/catalog/node-services/${escape(node)}`), liveness ? describeVote(node) : [], describeSessions(node)]);
    const hidden = !instances || await mayBeFiltered(instances);
    const text = [`The node is removed from the catalog with all its instances and checks${hidden ? ', including any instances that you may not read' : ''}.`, ...vote, ...sessions,
      liveness ? 'Its agent is removed from the member list. If the agent returns, it can join again, and registers its instances again.' : 'The client that registered the node may register it again.'];
    if (!await confirm({ title: `Deregister ${node}?`, text, button: 'Deregister' })) return;
    await (liveness ? prune(node) : change('PUT', '/v1/catalog/deregister', { Datacenter: remote, Node: node }));
  };
  return html`<div class="buttons">
      ${!fixed && html`<${DrainNode} node=${node} drain=${drain} shared=${shared} />`}
      ${node === own && !fixed && html`<${Action} action=${maintain}>${out ? 'Disable maintenance' : 'Enable maintenance'}<//>`}
      ${gone && !kept && html`<${Action} action=${deregister}>Deregister<//>`}
    </div>${(fixed || kept) && html`<p class="quiet">${fixed || kept}</p>`}`;
}
