// The DNS names of a service.

import { read, remote, self } from './parts/agent.js';
import { Copyable } from './parts/commands.js';
import { html } from './parts/html.js';
import { useRead } from './parts/live.js';
import { Facts } from './parts/parts.js';

const probe = 'any-service';

// readDomain returns the agent's DNS domain as its value, or no value if the agent serves no DNS.
// A token without agent:read cannot read the agent's settings. However, any token may ask the agent
// to explain a name that lacks the domain, and the explanation suggests the complete name.
async function readDomain(signal) {
  const { DebugConfig: config } = await self;
  if (config) return { value: config.DNSAddrs.length > 0 && config.DNSDomain.replace(/\.$/, '') };
  const { value } = await read(`/v1/agent/why/dns/${probe}?stale`, { signal });
  return { value: value?.Suggestion?.slice(`${probe}.service.`.length) };
}

const isLabel = (text) => /^[\w-]{1,63}$/.test(text);

// keywords are the labels that select the kind of a DNS query. The agent does not read them as the
// name of a datacenter, except for "weighted" directly after "service".
const keywords = ['service', 'weighted', 'node', 'addr', 'query', 'connect', 'ingress', 'virtual'];

const longestName = 253;

// dnsName returns the name of a service in the selected datacenter, or false if no name resolves to
// the service. kind is "service" or "weighted".
function dnsName(service, kind, domain) {
  const name = [service, kind, remote, domain].filter(Boolean).join('.');
  const label = remote?.toLowerCase();
  const reachable = !label || (isLabel(label) && (!keywords.includes(label) || (label === 'weighted' && kind === 'service')));
  return isLabel(service) && reachable && name.length <= longestName && name;
}

// DNSNames shows the names under which the connected agent resolves a service. It shows nothing if
// the agent's domain is unknown.
export function DNSNames({ service }) {
  const { value: domain } = useRead('the DNS domain', undefined, readDomain);
  if (!domain) return null;
  if (!isLabel(service)) return html`<p class="dns quiet">This service has no DNS name, because its name is not a valid DNS label.</p>`;
  const fact = (kind) => {
    const name = dnsName(service, kind, domain);
    return name && html`<${Copyable} text=${name} />`;
  };
  return html`<div class="dns"><${Facts} of=${[['DNS name', fact('service')], ['Weighted name', fact('weighted')]]} /></div>`;
}

// portName returns the DNS name that selects a named port of a service, or false if there is none.
// A port that is named like a keyword, or like the service in an RFC 2782 name, needs the datacenter
// in the name.
function portName(service, port, datacenter, domain) {
  const isAmbiguous = keywords.includes(port.toLowerCase()) || port.startsWith('_');
  const locality = remote || (isAmbiguous && datacenter);
  const name = [service, 'service', port, 'port', locality, domain].filter(Boolean).join('.');
  const reachable = locality ? isLabel(locality) && !keywords.includes(locality.toLowerCase()) : !isAmbiguous;
  return isLabel(service) && isLabel(port) && reachable && name.length <= longestName && name;
}

// NamedPorts lists the named ports of an instance, each with the DNS name that selects it.
export function NamedPorts({ service, ports, datacenter }) {
  const { value: domain } = useRead('the DNS domain', undefined, readDomain);
  return html`<ul class="ports">${ports.map((p) => {
    const name = domain && portName(service, p.Name, datacenter, domain);
    return html`<li key=${p.Name}><b>${p.Name}</b> ${p.Port}${p.Default && html` <span class="quiet">(default)</span>`} ${name && html`<${Copyable} text=${name} />`}</li>`;
  })}</ul>`;
}
