// The datacenter selector. Switching reloads the page, so no data or draft carries over.

import { remote } from './parts/agent.js';
import { html, useEffect } from './parts/html.js';
import { usePolled } from './parts/live.js';
import { link, parse } from './parts/route.js';

export function Datacenters({ view }) {
  const names = usePolled('/v1/catalog/datacenters', 30_000).value || [];
  const [local] = names; // the agent lists its own datacenter first
  const address = (name, route) => `${window.location.pathname}${name === local ? '' : `?dc=${encodeURIComponent(name)}`}${route}`;
  useEffect(() => {
    const { hash } = window.location;
    const route = parse(hash);
    const first = hash.split(/[/?]/)[1]; // Consul UI URLs start with the datacenter
    const wanted = first !== route.view && names.includes(first) ? first : remote;
    if ((wanted === local ? '' : wanted) !== remote) window.location.replace(address(wanted, link(route.view, route.name, route.query)));
  }, [local]);
  const current = remote || local;
  if (!remote && names.length < 2) return html`<span class="datacenter quiet">${local}</span>`;
  const choose = ({ target }) => {
    const chosen = target.value;
    target.value = current; // the user may cancel the navigation to keep a draft
    window.location.assign(address(chosen, link(view)));
  };
  return html`<select class="datacenter" aria-label="Datacenter" value=${current} onChange=${choose}>
    ${[...new Set([...names, current])].sort().map((name) => html`<option key=${name} value=${name}>${name}${name === local && ' (local)'}</option>`)}</select>`;
}
