// The bridges and their state. The API returns no credentials of a bridge.

import { Command } from './parts/commands.js';
import { html } from './parts/html.js';
import { useLive } from './parts/live.js';
import { Facts, Head, Problem, Rows, Search, Split, Status, byName, matches } from './parts/parts.js';
import { link, urlFilter } from './parts/route.js';
import { count } from './parts/words.js';

const statusOf = (b) => (b.Frozen ? 'critical' : b.SkippedCount ? 'warning' : 'passing');

export function Bridges({ name }) {
  const [search, find] = urlFilter();
  const { value, error } = useLive('/v1/bridges');
  const rows = (value || []).map((b) => ({ ...b, key: b.Name })).sort((a, b) => Boolean(b.Frozen) - Boolean(a.Frozen) || byName(a.Name, b.Name));
  const shown = rows.filter((r) => matches(search, r.Name, r.Format, r.Path, r.Host));
  const list = html`
    <${Search} value=${search} onInput=${find} label="Filter by name, format or source" />
    <${Rows} rows=${shown} current=${name} label="Bridges" href=${(r) => link('bridges', r.Name)} draw=${(r) => html`
      <${Status} is=${statusOf(r)} quiet /><span class="name" title=${r.Name}>${r.Name}</span><span class="tags">${r.Format}</span>
      <span class="tally">${r.Frozen ? html`<b class="critical">frozen</b>` : count(r.Instances, 'instance')}</span>`} />
    ${value && !shown.length && html`<p class="empty">${rows.length ? 'No matching bridges.' : 'No bridges yet.'}</p>`}
    <${Problem} error=${error} />`;
  return html`<${Split} open=${name} list=${list}>
    ${value && (name ? html`<${Bridge} name=${name} bridge=${rows.find((r) => r.Name === name)} />` : html`<${Frozen} bridges=${rows} />`)}<//>`;
}

// Frozen lists the frozen bridges with their reasons.
function Frozen({ bridges }) {
  const frozen = bridges.filter((b) => b.Frozen);
  return html`<header class="head"><h1>${count(bridges.length, 'bridge')}${frozen.length > 0 && `, ${frozen.length} frozen`}</h1>
      <p class="quiet">A bridge publishes Kubernetes Services, or the services of ZooKeeper or etcd clients, in the catalog. To see how to create one, run:</p>
      <${Command} text="muster bridge set -h" /></header>
    <ul class="cards">${frozen.map((b) => html`<li key=${b.Name}>
      <${Status} is="critical" quiet /> <a href=${link('bridges', b.Name)}>${b.Name}</a> is frozen<pre>${b.Frozen}</pre></li>`)}</ul>`;
}

function Bridge({ name, bridge: b }) {
  if (!b) return html`<${Head} view="bridges" kind="Bridge" name=${name}><p class="quiet">Bridge not found.</p><//>`;
  return html`<${Head} view="bridges" kind="Bridge" name=${name} />
    ${b.Frozen && html`<div class="problem" role="status"><p><b>Frozen:</b> ${b.Frozen}</p>
      <p>Its instances stay in the catalog without updates. The bridge resumes once the cause is fixed.</p></div>`}
    <${Facts} of=${[['State', b.Frozen ? 'frozen' : 'active'], ['Format', b.Format], ['API server', b.Host && html`<code>${b.Host}</code>`],
    [b.Host ? 'Namespace' : 'Path', b.Path ? html`<code>${b.Path}</code>` : 'all'],
    ['Instances', html`${b.Instances.toLocaleString('en')} on <a href=${link('nodes', b.Node)}>${b.Node}</a>`]]} />
    ${b.SkippedCount > 0 && html`<h2>${count(b.SkippedCount, 'skipped entry', 'skipped entries')}</h2>`}
    <ul class="cards">${b.Skipped.map((s) => html`<li key=${s.Path}><code>${s.Path}</code><pre>${s.Reason}</pre></li>`)}</ul>
    ${b.SkippedCount > b.Skipped.length && html`<p class="quiet">${count(b.SkippedCount - b.Skipped.length, 'entry is', 'entries are')} not listed.</p>`}`;
}
