// Sessions and the keys that they hold.

import { change } from './parts/agent.js';
import { checksOf, describeLocks, fateOf } from './parts/effects.js';
import { html } from './parts/html.js';
import { useLive } from './parts/live.js';
import { Action, Facts, Head, Problem, Rows, Search, Split, confirm, matches, missing, none } from './parts/parts.js';
import { useDenied, useFiltered } from './parts/rights.js';
import { go, link, urlFilter } from './parts/route.js';
import { Since, count } from './parts/words.js';

export function Sessions({ name }) {
  const [search, find] = urlFilter();
  const sessions = useLive('/v1/session/list');
  const locks = useLive('/v1/session/locks');
  const filtered = useFiltered(locks);
  const held = (id) => (locks.value || []).filter((l) => l.Session === id);
  const rows = (sessions.value || []).map((s) => ({ ...s, key: s.ID, locks: held(s.ID) }))
    .sort((a, b) => b.locks.length - a.locks.length || (a.Name || a.ID).localeCompare(b.Name || b.ID));
  const shown = rows.filter((r) => matches(search, r.Name, r.ID, r.Node, ...r.locks.map((l) => l.Key)));
  const chosen = rows.find((r) => r.ID === name);
  const list = html`
    <${Search} value=${search} onInput=${find} label="Filter by name, node or key" />
    <${Rows} rows=${shown} current=${name} label="Sessions" href=${(r) => link('sessions', r.ID)} draw=${(r) => html`
      <span class="name">${r.Name || r.ID}</span><span class="tags">${r.Node}</span><span class="tally">${r.locks.length ? count(r.locks.length, 'lock') : ''}</span>`} />
    ${sessions.value && !shown.length && html`<p class="empty">${rows.length ? 'No matching sessions.' : none('sessions', sessions)}</p>`}
    <${Problem} error=${sessions.error || locks.error} />`;
  return html`<${Split} open=${name} list=${list}>
    ${name ? sessions.value && html`<${Session} key=${name} name=${name} session=${chosen} filtered=${filtered} />` : html`
      <header class="head"><h1>${count((locks.value || []).length, 'lock')}</h1><p class="quiet">A lock is a key held by a session.</p></header>
      <${Locks} locks=${locks.value || []} sessions=${rows} />`}
    ${filtered && (!name || chosen) && html`<p class="quiet">Locks on keys that you may not read are not listed.</p>`}<//>`;
}

const Locks = ({ locks, sessions }) => html`<ul class="instances">${locks.map((l) => {
  const holder = sessions?.find((s) => s.ID === l.Session);
  return html`<li key=${l.Key} class="lock"><a href=${link('keys', l.Key)}>${l.Key}</a>
    ${holder && html`<span class="quiet"> held by <a href=${link('sessions', l.Session)}>${holder.Name || l.Session}</a> on ${holder.Node}</span>`}
    <span class="quiet">${l.Since && html` <${Since} time=${l.Since} />`}, fencing token ${l.Fence}</span></li>`;
})}</ul>`;

function Session({ name, session: s, filtered }) {
  const denied = useDenied(s && 'session', s?.Node);
  if (!s) return html`<${Head} view="sessions" kind="Session" name=${name}><p class="quiet">${missing('session', 'Session not found. It may have expired or been destroyed.')}</p><//>`;
  const end = async () => {
    const text = [...await describeLocks([s]), 'Any prepared query that is bound to the session is deleted, and any check that monitors it becomes critical.',
      'Its client is not notified directly, and may act as the lock holder until it next checks.'];
    if (!await confirm({ title: `Destroy session ${s.Name || s.ID}?`, text, button: 'Destroy session' })) return;
    await change('PUT', `/v1/session/destroy/${s.ID}`);
    go(link('sessions'));
  };
  return html`<${Head} view="sessions" kind="Session" name=${s.Name || s.ID}>${denied ? html`<p class="quiet">${denied}</p>` : html`<div class="buttons"><${Action} action=${end}>Destroy session<//></div>`}<//>
    <${Facts} of=${[['ID', html`<code>${s.ID}</code>`], ['Node', html`<a href=${link('nodes', s.Node)}>${s.Node}</a>`],
    ['TTL', s.TTL || 'none'], ['On invalidation', `locked keys are ${fateOf(s)}`],
    ['Lock delay', `${s.LockDelay / 1e9} s`], ['Checks', checksOf(s).join(', ')]]} />
    <h2>${count(s.locks.length, filtered ? 'visible lock' : 'lock')}</h2><${Locks} locks=${s.locks} />`;
}
