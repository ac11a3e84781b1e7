// The ACLs view: login, permission checks, and the lists of tokens, policies, roles and auth methods.

import { connection, read, remote, send, token } from './parts/agent.js';
import { switchToken } from './parts/drafts.js';
import { Form, Grant, granted, kinds } from './grants.js';
import { html, useState } from './parts/html.js';
import { useLive, useRead } from './parts/live.js';
import { Method } from './methods.js';
import { Choice, Problem, Rows, Search, Split, Status, matches, useWork } from './parts/parts.js';
import { useDenied } from './parts/rights.js';
import { go, link, urlFilter } from './parts/route.js';
import { When } from './parts/words.js';

const resources = ['key', 'etcd_key', 'znode', 'service', 'node', 'session', 'query', 'event', 'agent', 'operator', 'keyring', 'acl'];
const nameless = ['operator', 'keyring', 'acl'];

const lists = [['tokens', 'Tokens'], ['policies', 'Policies'], ['roles', 'Roles'], ['auth-methods', 'Auth methods']];

// rowOf returns the list row for a token, policy, role or auth method. A token without a
// description gets its permissions as its title.
function rowOf(kind, x) {
  const id = x.AccessorID || x.ID || x.Name;
  const notes = [x.Name, x.Type, x.Description, granted(x)].filter(Boolean);
  const title = notes.shift() || id;
  if (!x.Name && !x.Description && title !== id) notes.push(id);
  return { key: `${kind}/${id}`, id, title, version: `${x.ModifyIndex} ${granted(x)}`, note: notes.join(' · ') };
}

export function Access({ name, query }) {
  const [kind, label] = lists.find(([id]) => name.split('/')[0] === id) || lists[0];
  const plural = label.toLowerCase();
  const [search, find] = urlFilter();
  const me = useRead('/v1/acl/token/self?stale');
  const off = me.error?.status === 401;
  const all = useLive(!off && (me.value || me.error) && `/v1/acl/${kind}`);
  const denied = useDenied('acl');
  if (off) return html`<div class="page"><header class="head"><h1>ACLs are disabled</h1><p>Any client that can reach this agent has full access. Set acl.enabled to enable ACLs.</p></header></div>`;
  const rows = (all.value || []).map((x) => rowOf(kind, x)).sort((a, b) => a.title.localeCompare(b.title));
  const shown = rows.filter((r) => matches(search, r.title, r.id, r.note));
  const list = html`
    <${Search} value=${search} onInput=${find} label=${`Filter ${plural}`} />
    <${Choice} label="Type" value=${kind} onChange=${(next) => go(link('access', next))} options=${lists} />
    ${!denied && kinds[kind] && html`<div class="bar"><span></span><a class="button" href=${link('access', kind, { new: '' })}>New ${kinds[kind]}</a></div>`}
    <${Rows} rows=${shown} current=${name} label=${label} href=${(r) => link('access', r.key)} draw=${(r) => html`<span class="name" title=${r.title}>${r.title}</span><span class="tags" title=${r.note}>${r.note}</span>`} />
    ${all.value && !shown.length && html`<p class="empty">${rows.length ? `No matching ${plural}.` : `No ${plural} yet.`}</p>`}
    ${all.error?.status === 403 && !token.get() ? html`<p class="empty">Log in with a token that has acl:read to see the ${plural}.</p>` : html`<${Problem} error=${all.error} />`}`;
  const version = rows.find((r) => r.key === name)?.version;
  const one = name.includes('/');
  const detail = one && kind === 'auth-methods' ? html`<${Method} key=${name} name=${name.slice(kind.length + 1)} version=${version} />`
    : one ? html`<${Grant} key=${`${name} ${query.has('edit')}`} path=${name} version=${version} editing=${query.has('edit')} />`
    : query.has('new') && kinds[name] ? html`<header class="head"><a class="back" href=${link('access', name)}>All ${name}</a><h1>New ${kinds[name]}</h1></header><${Form} key=${name} kind=${name} />`
      : html`<${Me} me=${me} next=${query.get('next')} />${!remote && html`<${Explain} />`}`;
  return html`<${Split} open=${!name || one || query.has('new')} list=${list}>${detail}<//>`;
}

// Me shows the current identity and the login form. next is the URL fragment to open after logging in.
function Me({ me, next }) {
  const [run, busy, error] = useWork();
  const logIn = (event) => {
    event.preventDefault();
    const secret = event.target.querySelector('input').value; // a password manager may submit before the next render
    run(async () => {
      const sent = secret.replace(/[^!-~]/g, ''); // pasted text can contain invisible characters
      await send('GET', '/v1/acl/token/self?stale', { headers: { 'X-Consul-Token': sent } });
      await switchToken(sent, next);
    });
  };
  const own = me.value;
  if (!own && !me.error) return null;
  return html`<header class="head"><a class="back" href=${link('access', 'tokens')}>Tokens, policies, roles and auth methods</a><h1>${own ? `Logged in as ${own.Description || own.AccessorID}` : !token.get() ? 'You are not logged in' : connection.local ? 'Your token is local to another datacenter' : me.error.status === 403 ? 'Your token is not valid in this datacenter' : 'Your token cannot be checked now'}</h1></header>
    ${token.get() && html`<${Problem} error=${me.error} /><div class="buttons"><button type="button" onClick=${() => switchToken('')}>Log out</button></div>`}
    <form class="inline" onSubmit=${logIn}>
      <label>Token <input type="password" required autocomplete="off" /></label>
      <button class="primary" disabled=${busy}>Log in</button>
    </form>
    <${Problem} error=${error} />
    <p class="quiet">The token is stored only for this tab and is discarded when you close it.</p>`;
}

// Explain shows which rule allows or denies an operation. It shows a result only beside the request
// that the result belongs to.
function Explain() {
  const [ask, set] = useState({ resource: 'key', name: '', access: 'read', accessor: '' });
  const [result, tell] = useState(null);
  const [run, busy, error] = useWork();
  const field = (key) => ({ value: ask[key], onInput: (e) => set((old) => ({ ...old, [key]: e.target.value })) });
  const explain = (event) => {
    event.preventDefault();
    const query = new URLSearchParams({ resource: ask.resource, access: ask.access });
    if (!nameless.includes(ask.resource)) query.set('name', ask.name);
    if (ask.accessor) query.set('accessor', ask.accessor);
    tell(null);
    run(async () => tell({ ask, time: new Date().toISOString(), value: (await read(`/v1/acl/explain?${query}`)).value }));
  };
  const answer = result?.ask === ask && result.value;
  const by = answer?.By;
  return html`<h2>Check permissions</h2>
    <form class="inline" onSubmit=${explain}>
      <label>Resource <select ...${field('resource')}>${resources.map((r) => html`<option key=${r}>${r}</option>`)}</select></label>
      ${!nameless.includes(ask.resource) && html`<label>Name <input spellcheck=${false} ...${field('name')} /></label>`}
      <label>Access <select ...${field('access')}><option>read</option><option>write</option>${ask.resource === 'key' && html`<option>list</option>`}</select></label>
      <label>Token accessor ID <input spellcheck=${false} placeholder="current token" ...${field('accessor')} /></label>
      <button disabled=${busy}>Explain</button>
    </form>
    <${Problem} error=${error} />
    ${answer && html`<p role="status"><${Status} is=${answer.Allowed ? 'passing' : 'critical'} quiet /> <b>${answer.Allowed ? 'Allowed' : 'Denied'}</b>${' '}
      ${by ? `by a rule in ${by.Policy}${by.Role && `, granted through role ${by.Role}`}:` : `by the default policy (${answer.Default}), because no rule matches.`}</p>
      ${by && html`<pre class="value">${by.Rule}</pre>`}
      <p class="quiet">Checked <${When} time=${result.time} />.</p>`}`;
}
