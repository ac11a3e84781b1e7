// A read-only browser for the znodes and sessions of the ZooKeeper store.

import { name as escape } from './parts/agent.js';
import { html } from './parts/html.js';
import { StoredValue } from './keys.js';
import { useLive, usePolled } from './parts/live.js';
import { Table, usePages } from './parts/paging.js';
import { Facts, Head, Problem, Rows, Search, Split, matches } from './parts/parts.js';
import { link, urlFilter } from './parts/route.js';
import { When, bytes, count, span, stamp } from './parts/words.js';

// A filter applies to the children of one znode. Links between those children use sibling, which
// keeps the filter, and all other links use store, which clears it.
const sibling = { store: 'zookeeper' };
const store = { ...sibling, filter: '' };

const parentOf = (path) => path.slice(0, path.lastIndexOf('/')) || '/';

const zxid = (n) => `0x${BigInt(n).toString(16)}`;

// children returns a link that lists the children of the znode at path. Without the children
// parameter, the list shows the selected znode and its siblings.
const children = (path) => link('keys', path, { ...store, children: '' });

export function ZooKeeper({ name, query, selector }) {
  const [search, find] = urlFilter();
  const opened = query.has('children') ? name || '/' : parentOf(name);
  const typed = search.startsWith('/') && (search.replace(/\/$/, '') || '/');
  const parent = typed || opened;
  const [page, buttons] = usePages(`/v1/zookeeper/children?path=${escape(parent)}`, 1000);
  const rows = (page.value?.Children || []).filter((c) => typed || matches(search, c.Name)).map((c) => ({ ...c, key: c.Path }));
  const list = html`${selector}
    <${Search} value=${search} onInput=${find} label="Filter this page, or enter a /path" />
    <div class="bar">
      ${parent !== '/' && html`<a class="button" href=${children(parentOf(parent))}>Up</a>`}
      <a class="name" title=${parent} href=${link('keys', parent, store)}>${parent}</a>
      <a class="button" href=${link('keys', '', { ...store, status: '' })}>Sessions</a>
    </div>
    <${Rows} rows=${rows} current=${name} label="Znodes" href=${(r) => (r.Stat.NumChildren ? children(r.Path) : link('keys', r.Path, sibling))} draw=${(r) => html`
      <span class="name ${r.Stat.NumChildren ? 'folder' : 'leaf'}" title=${r.Name}>${r.Name}</span>
      <span class="tally">${r.Stat.NumChildren ? count(r.Stat.NumChildren, 'child', 'children') : r.Kind !== 'persistent' && r.Kind}</span>`} />
    ${page.value !== undefined && !rows.length && html`<p class="empty">${page.value ? 'No children to show.' : 'This znode does not exist.'}</p>`}
    <${Problem} error=${page.error} />${buttons}`;
  return html`<${Split} open=${(name && !query.has('children')) || query.has('status')} list=${list}>${name ? html`<${Znode} key=${name} path=${name} />` : html`<${Overview} />`}<//>`;
}

function Znode({ path }) {
  const { value: n, error } = useLive(`/v1/zookeeper/node?path=${escape(path)}`);
  const s = n?.Stat;
  return html`<${Head} view="keys" query=${store} kind="Znode" name=${path}>${n === null && html`<p class="quiet">This znode does not exist.</p>`}<//>
    <${Problem} error=${error} />
    ${n && html`${n.Data === null ? html`<p class="quiet">The data is null.</p>` : html`<${StoredValue} name=${path} base64=${n.Data} />`}
      <${Facts} of=${[['Type', n.Kind], ['Session', s.EphemeralOwner && html`<a href=${link('keys', '', { ...store, status: '' })}>${s.EphemeralOwner}</a>`], ['TTL', n.TTL && span(n.TTL)],
    ['Size', bytes(s.DataLength)], ['Children', s.NumChildren], ['Version', `${s.Version} (children ${s.Cversion}, ACL ${s.Aversion})`],
    ['Created', s.Ctime > 0 && `${stamp(s.Ctime)}, zxid ${zxid(s.Czxid)}`], ['Modified', s.Mtime > 0 && `${stamp(s.Mtime)}, zxid ${zxid(s.Mzxid)}`],
    ['ACL', n.ACL.map((g) => html`<code>${g.Scheme}:${g.ID}:${g.Perms}</code> `)]]} />`}`;
}

function Overview() {
  const { value: s, error } = usePolled('/v1/zookeeper/status?stale');
  const [page, buttons] = usePages('/v1/zookeeper/sessions', 100);
  return html`<${Head} view="keys" query=${store} kind="" name="ZooKeeper store" />
    <${Problem} error=${page.error || error} />
    ${s && html`<${Facts} of=${[['Znodes', `${s.Nodes} (${s.Ephemerals} ephemeral)`], ['Last zxid', zxid(s.Zxid)], ['Size', bytes(s.Bytes)]]} />`}
    ${page.value && html`<h2>Sessions</h2><${Table} label="Sessions" columns=${['ID', 'Client', 'Server', 'Timeout', 'Ephemerals', 'Created']}
      rows=${page.value.Sessions.map((x) => [x.ID, x.Client, x.Server, span(x.Timeout), x.Ephemerals, html`<${When} time=${x.Created} />`])} />`}
    ${buttons}`;
}
