// The prepared queries, read-only. A query's stored token is never displayed.

import { html } from './parts/html.js';
import { useLive } from './parts/live.js';
import { Facts, Head, Problem, Rows, Search, Split, byName, codes, matches, missing, none, pairs } from './parts/parts.js';
import { link, urlFilter } from './parts/route.js';
import { count } from './parts/words.js';

export function Queries({ name }) {
  const [search, find] = urlFilter();
  const queries = useLive('/v1/query');
  const rows = (queries.value || []).map((q) => ({ ...q, key: q.ID, title: q.Name || q.ID })).sort((a, b) => byName(a.title, b.title));
  const shown = rows.filter((r) => matches(search, r.Name, r.ID, r.Service.Service));
  const list = html`
    <${Search} value=${search} onInput=${find} label="Filter by name or service" />
    <${Rows} rows=${shown} current=${name} label="Prepared queries" href=${(r) => link('queries', r.ID)} draw=${(r) => html`
      <span class="name">${r.title}</span><span class="tags">${r.Service.Service}</span><span class="tally">${r.Template.Type && 'template'}</span>`} />
    ${queries.value && !shown.length && html`<p class="empty">${rows.length ? 'No matching queries.' : none('prepared queries', queries)}</p>`}
    <${Problem} error=${queries.error} />`;
  return html`<${Split} open=${name} list=${list}>${name ? queries.value && html`<${Query} id=${name} query=${rows.find((r) => r.ID === name)} />`
    : rows.length > 0 && html`<p class="empty">${count(rows.length, 'prepared query', 'prepared queries')}. Select one to see its definition.</p>`}<//>`;
}

const failover = (f) => [f.NearestN > 0 && `the nearest ${count(f.NearestN, 'datacenter')}`, ...f.Datacenters || [], ...(f.Targets || []).map((t) => t.Datacenter || t.Peer)]
  .filter(Boolean).join(', then ');

function Query({ id, query: q }) {
  if (!q) return html`<${Head} view="queries" kind="Prepared query" name=${id}><p class="quiet">${missing('prepared query', 'Prepared query not found.')}</p><//>`;
  const { Service: s, Template: template } = q;
  return html`<${Head} view="queries" kind="Prepared query" name=${q.title} />
    <${Facts} of=${[['ID', html`<code>${q.ID}</code>`],
    ['Template', template.Type && (q.Name ? `matches names that begin with ${q.Name}` : 'matches all names')], ['Regexp', codes(template.Regexp)],
    ['Service', template.Type ? codes(s.Service) : html`<a href=${link('services', s.Service)}>${s.Service}</a>`],
    ['Instances', s.IncludeAll ? 'all' : s.OnlyPassing ? 'passing' : 'passing or warning'], ['Tags', codes(s.Tags)],
    ['Node metadata', pairs(s.NodeMeta)], ['Service metadata', pairs(s.ServiceMeta)], ['Ignored checks', codes(s.IgnoreCheckIDs)],
    ['Near', codes(s.Near)], ['Failover', failover(s.Failover)], ['Local datacenter', s.Failover.SkipLocalDatacenter && 'skipped'], ['DNS TTL', q.DNS.TTL],
    ['Session', q.Session && html`<a href=${link('sessions', q.Session)}>${q.Session}</a>`], ['Runs with', q.Token && 'a stored token']]} />`;
}
