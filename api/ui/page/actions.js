// Actions on instances and nodes. Each asks for confirmation first.

import { change, name as escape, remote } from './parts/agent.js';
import { DrainNode } from './drains.js';
import { html } from './parts/html.js';
import { Problem, confirm, useWork } from './parts/parts.js';
import { useDenied } from './parts/rights.js';

const maintenance = '_service_maintenance:';

// InstanceActions renders the actions for an instance. If the instance belongs to another agent
// that is alive, it offers none, because that agent's anti-entropy sync would undo the change.
export function InstanceActions({ service, instance: i }) {
  const [run, busy, error] = useWork();
  const denied = useDenied('service', service);
  const out = i.Checks.some((c) => c.CheckID === maintenance + i.ServiceID);
  const alive = i.Checks.some((c) => c.CheckID === 'serfHealth' && c.Status === 'passing');
  if (!i.Local && alive) return html`<p class="quiet">This instance is managed by the agent on ${i.Node}. To change it, use that agent's Web UI or CLI.</p>`;
  if (denied) return html`<p class="quiet">${denied}</p>`;
  const maintain = async () => {
    const answer = await confirm(out
      ? { title: `Disable maintenance for ${i.ServiceID}?`, text: ['The instance becomes available again if its other checks pass.'], button: 'Disable' }
      : { title: `Enable maintenance for ${i.ServiceID}?`, text: ['The instance is excluded from service discovery until maintenance is disabled. Its process and checks keep running.'], button: 'Enable', reason: true });
    if (answer) run(() => change('PUT', `/v1/agent/service/maintenance/${escape(i.ServiceID)}?enable=${!out}&reason=${escape(answer.reason || '')}`));
  };
  const deregister = async () => {
    const text = ['The instance is removed from the catalog. Its process is not stopped.'];
    if (i.Local?.FromFile) text.push('It is defined in a configuration file, so the agent will register it again on reload or restart.');
    if (!i.Local && !i.Shared) text.push(`${i.Node} has no reachable agent. An agent that returns with this instance will register it again.`);
    if (!await confirm({ title: `Deregister ${i.ServiceID}?`, text, button: 'Deregister' })) return;
    run(() => (i.Local ? change('PUT', `/v1/agent/service/deregister/${escape(i.ServiceID)}`)
      : change('PUT', '/v1/catalog/deregister', { Datacenter: remote, Node: i.Node, ServiceID: i.ServiceID })));
  };
  return html`<div class="buttons">
      ${i.Local && html`<button type="button" disabled=${busy} onClick=${maintain}>${out ? 'Disable maintenance' : 'Enable maintenance'}</button>`}
      <button type="button" disabled=${busy} onClick=${deregister}>Deregister</button>
    </div><${Problem} error=${error} />`;
}

// NodeActions renders the actions for a node. own is the node of the agent that serves the UI. A
// shared node, which has no agent of its own, cannot be deregistered while it has instances.
export function NodeActions({ node, own, checks, drain, shared, empty }) {
  const [run, busy, error] = useWork();
  const out = checks.some((c) => c.CheckID === '_node_maintenance');
  const liveness = checks.find((c) => c.CheckID === 'serfHealth');
  const gone = (!shared || empty) && (!liveness || (liveness.Status !== 'passing' && !remote)); // force-leave acts only on the agent's datacenter
  const fixed = useDenied('node', node);
  const kept = useDenied(gone && (liveness ? 'operator' : 'node'), liveness ? '' : node);
  const maintain = async () => {
    const answer = await confirm(out
      ? { title: `Disable maintenance for ${node}?`, text: ['Its instances become available again if their checks pass.'], button: 'Disable' }
      : { title: `Enable maintenance for ${node}?`, text: ['All its instances are excluded from service discovery until maintenance is disabled.'], button: 'Enable', reason: true });
    if (answer) run(() => change('PUT', `/v1/agent/maintenance?enable=${!out}&reason=${escape(answer.reason || '')}`));
  };
  const deregister = async () => {
    const text = ['The node is removed from the catalog with all its instances and checks.', liveness ? 'If its agent returns, it will register them again.' : 'The client that registered it may register it again.'];
    if (!await confirm({ title: `Deregister ${node}?`, text, button: 'Deregister' })) return;
    run(() => (liveness ? change('PUT', `/v1/agent/force-leave/${escape(node)}`) : change('PUT', '/v1/catalog/deregister', { Datacenter: remote, Node: node })));
  };
  return html`<div class="buttons">
      ${!fixed && html`<${DrainNode} node=${node} drain=${drain} shared=${shared} />`}
      ${node === own && !fixed && html`<button type="button" disabled=${busy} onClick=${maintain}>${out ? 'Disable maintenance' : 'Enable maintenance'}</button>`}
      ${gone && !kept && html`<button type="button" disabled=${busy} onClick=${deregister}>Deregister</button>`}
    </div>${(fixed || kept) && html`<p class="quiet">${fixed || kept}</p>`}<${Problem} error=${error} />`;
}
