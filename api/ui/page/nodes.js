// The node list, sorted by health, and the node detail view.

import { name as escape } from './agent.js';
import { NodeActions } from './actions.js';
import { order } from './health.js';
import { html, useMemo, useState } from './html.js';
import { moment, useRead } from './live.js';
import { Facts, Head, Problem, Rows, Search, Split, Status, byName, matches, none, pairs, worst } from './parts.js';
import { link } from './route.js';
import { Checked } from './services.js';
import { count } from './words.js';

export function Nodes({ name, summary, own }) {
  const [search, find] = useState('');
  const all = summary.value?.Nodes;
  const rows = useMemo(() => (all || []).map((n) => ({ ...n, key: n.Name, bad: n.Warning + n.Critical }))
    .sort((a, b) => order[a.Status] - order[b.Status] || byName(a.Name, b.Name)), [all]);
  const shown = useMemo(() => rows.filter((r) => matches(search, r.Name, r.Address)), [rows, search]);
  const list = html`
    <${Search} value=${search} onInput=${find} label="Filter by name or address" />
    <${Rows} rows=${shown} current=${name} label="Nodes" href=${(r) => link('nodes', r.Name)} draw=${(r) => html`
      <${Status} is=${r.Status} quiet /><span class="fit"><span class="name" title=${r.Name}>${r.Name}</span><code class="tags">${r.Address}</code></span>
      <span class="tally" title="instances">${r.Passing + r.Warning + r.Critical}<span class="unseen"> instances</span></span>`} />
    ${summary.value && !shown.length && html`<p class="empty">${rows.length ? 'No matching nodes.' : none('nodes', summary)}</p>`}
    <${Problem} error=${summary.error} />`;
  return html`<${Split} open=${name} list=${list}>${name ? html`<${Node} key=${name} name=${name} own=${own} index=${summary.index} />` : rows.length > 0 && html`<p class="empty">${count(rows.length, 'node')}. Select one to see its checks and services.</p>`}<//>`;
}

function Node({ name, own: asked, index }) {
  const checks = useRead(`/v1/health/node/${escape(name)}?stale`, index);
  const detail = useRead(`/v1/catalog/node-services/${escape(name)}?stale`, index);
  const own = (checks.value || []).filter((c) => !c.ServiceID);
  const node = detail.value?.Node;
  const services = (detail.value?.Services || []).map((s) => ({ ...s, status: worstOf((checks.value || []).filter((c) => !c.ServiceID || c.ServiceID === s.ID)) }));
  return html`<${Head} view="nodes" kind="Node" name=${name}>${detail.value === null || (detail.value && !node) ? html`<p class="quiet">Node not found.</p>` : null}<//>
    <${Problem} error=${detail.error || checks.error} />
    ${node && html`
      ${!moment.at && html`<${NodeActions} node=${node.Node} own=${asked} checks=${own} />`}
      <${Facts} of=${[['Address', html`<code>${node.Address}</code>`], ['ID', node.ID && html`<code>${node.ID}</code>`],
    ['Metadata', pairs(node.Meta)]]} />
      <h2>Node checks</h2><${Checked} checks=${own} />
      <h2>${count(services.length, 'instance')}</h2>
      <ul class="instances">${services.map((s) => html`<li key=${s.ID}><a class="instance" href=${link('services', s.Service, { instance: `${name}/${s.ID}` })}>
        <${Status} is=${s.status} quiet /><span class="name">${s.Service}</span><span class="where">${s.ID}</span><code>${s.Port || ''}</code></a></li>`)}</ul>`}`;
}

const worstOf = (checks) => worst({ Passing: 1, Warning: checks.some((c) => c.Status === 'warning'), Critical: checks.some((c) => c.Status === 'critical') });
