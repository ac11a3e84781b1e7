// A read-only browser for the keys and leases of the etcd store.

import { name as escape } from './parts/agent.js';
import { html } from './parts/html.js';
import { StoredValue } from './keys.js';
import { useLive, usePolled } from './parts/live.js';
import { Table, usePages } from './parts/paging.js';
import { Facts, Head, Problem, Rows, Search, Split } from './parts/parts.js';
import { link, urlFilter } from './parts/route.js';
import { bytes, span } from './parts/words.js';

const store = { store: 'etcd' };

const hex = (character) => character.charCodeAt(0).toString(16).padStart(2, '0');

// describe returns a key's printable name and, if that differs from the key, its URL-encoded bytes.
function describe({ Key, KeyBase64 }) {
  const raw = KeyBase64 ? atob(KeyBase64) : Key;
  const name = raw.replace(KeyBase64 ? /[^ -~]/g : /[\0-\x1f\x7f]/g, (c) => `\\x${hex(c)}`);
  const encoded = KeyBase64 ? raw.replace(/[^]/g, (c) => `%${hex(c)}`) : escape(Key);
  return { name, key: encoded, query: name === Key ? store : { ...store, bytes: encoded } };
}

export function Etcd({ name, query, selector }) {
  const [prefix, find] = urlFilter();
  const [page, buttons] = usePages(`/v1/etcd/keys?prefix=${escape(prefix)}`, 1000);
  const rows = (page.value?.Keys || []).map((k) => ({ ...k, ...describe(k) }));
  const current = query.get('bytes')?.replace(/[&#]/g, escape) || escape(name);
  const list = html`${selector}
    <${Search} value=${prefix} onInput=${find} label="Key prefix" />
    <div class="bar"><span class="quiet">Read-only</span><a class="button" href=${link('keys', '', { ...store, status: '' })}>Status and leases</a></div>
    <${Rows} rows=${rows} current=${current} label="etcd keys" href=${(r) => link('keys', r.name, r.query)} draw=${(r) => html`
      <span class="name" title=${r.name}>${r.name}</span>${r.Lease && html`<span class="tally">leased</span>`}`} />
    ${page.value && !rows.length && html`<p class="empty">${prefix ? 'No keys have this prefix.' : 'No keys yet.'}</p>`}
    ${page.error?.status === 403 && html`<p class="empty">Enter a prefix that your token can read.</p>`}
    <${Problem} error=${page.error} />${buttons}`;
  return html`<${Split} open=${name || query.has('status')} list=${list}>${name ? html`<${Key} key=${current} name=${name} encoded=${current} />` : html`<${Overview} />`}<//>`;
}

function Key({ name, encoded }) {
  const { value: k, error } = useLive(`/v1/etcd/key?key=${encoded}`);
  return html`<${Head} view="keys" query=${store} kind="etcd key" name=${name}>${k === null && html`<p class="quiet">This key does not exist.</p>`}<//>
    <${Problem} error=${error} />
    ${k && html`<${StoredValue} name=${name} base64=${k.Value} />
      <${Facts} of=${[['Size', bytes(k.Size)], ['Version', k.Version], ['Modify revision', k.ModRevision], ['Create revision', k.CreateRevision], ['Lease', k.Lease && html`<code>${k.Lease}</code>`]]} />`}`;
}

function Overview() {
  const { value: s, error } = usePolled('/v1/etcd/status?stale');
  const [page, buttons] = usePages('/v1/etcd/leases', 100);
  return html`<${Head} view="keys" query=${store} kind="" name="etcd store" />
    <${Problem} error=${page.error || error} />
    ${s?.Alarms.length > 0 && html`<p class="problem" role="alert">Active alarms: ${s.Alarms.join(', ')}</p>`}
    ${s && html`<${Facts} of=${[['Keys', s.Keys], ['Versions', s.Versions], ['Revision', s.Revision], ['Compacted at', s.CompactRevision || 'never'],
    ['Size', `${bytes(s.Bytes)}${s.Quota ? ` of ${bytes(s.Quota)}` : ''}`]]} />`}
    ${page.value && html`<h2>Leases</h2><${Table} label="Leases" columns=${['ID', 'Granted TTL', 'Keys']} rows=${page.value.Leases.map((l) => [l.ID, span(l.TTL * 1000), l.Keys])} />`}
    ${buttons}`;
}
