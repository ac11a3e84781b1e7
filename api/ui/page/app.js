// The application shell: navigation, connection status and login notice.

import { connection, remote, self, token } from './parts/agent.js';
import { Main, State, watchConnection } from './parts/connection.js';
import { html, render, useEffect, useState } from './parts/html.js';
import { moment, useHeard, useLive } from './parts/live.js';
import { Datacenters } from './datacenters.js';
import { Question, Results, keys } from './parts/parts.js';
import { link, loginLink, useRoute } from './parts/route.js';
import { Access } from './access.js';
import { User } from './parts/authors.js';
import { Bridges } from './bridges.js';
import { CacheNotices } from './cache.js';
import { Nodes } from './nodes.js';
import { NoHistory, OutOfHistory, Past } from './past.js';
import { Queries } from './queries.js';
import { Servers } from './servers.js';
import { Services } from './services.js';
import { Sessions } from './sessions.js';
import { Stores } from './stores.js';

const views = {
  services: ['Services', Services], nodes: ['Nodes', Nodes], keys: ['Keys', Stores], sessions: ['Sessions', Sessions],
  queries: ['Queries', Queries], bridges: ['Bridges', Bridges], servers: ['Servers', Servers], access: ['ACLs', Access],
};

const withHistory = ['services', 'nodes', 'keys'];

// LoginNotice warns that ACLs may be hiding data.
function LoginNotice() {
  const { denies, known, local } = useHeard(connection);
  if (known && (!denies || token.get())) return null;
  const invalid = local ? `Your token is local to another datacenter, and has no effect in ${remote}.` : 'Your token has expired, was deleted, or belongs to another datacenter.';
  return html`<p class="notice">${known ? 'You are not logged in. Only data that is readable without a token is shown.' : invalid} <a href=${loginLink()}>Log in</a></p>`;
}

function App() {
  const { view, name, query, home } = useRoute();
  useHeard(connection); // the views' messages depend on the default ACL policy
  const { at, refusal } = useHeard(moment);
  const summary = useLive((view === 'services' || view === 'nodes') && !refusal && '/v1/health/summary');
  const [agent, know] = useState({});
  useEffect(() => {
    self.then(know);
  }, []);
  useEffect(() => {
    document.addEventListener('keydown', keys);
    return () => document.removeEventListener('keydown', keys);
  }, []);
  const [title, View] = views[view] || views.services;
  useEffect(() => {
    document.title = `${name || title}${remote && ` – ${remote}`} – Muster`;
  }, [name, title]);
  return html`<header class="top">
      <a class="brand" href="#/">Muster${agent.Muster && html` <span class="version" title="Version of the connected agent">${agent.Muster.Version}</span>`}</a>
      <${Datacenters} view=${view} />
      <nav aria-label="Views">${Object.entries(views).map(([id, [text]]) => html`<a key=${id} href=${link(id)} aria-current=${id === view ? 'page' : null}>${text}</a>`)}</nav>
      <${Past} />
      <${State} />
      <${User} />
    </header>
    ${view !== 'access' && html`<${LoginNotice} />`}
    ${!remote && html`<${CacheNotices} />`}
    <${Results} />
    <${Main}>${at && !withHistory.includes(view) ? html`<${NoHistory} what=${`The ${title} view`} />`
    : refusal ? html`<${OutOfHistory} refusal=${refusal} />`
    : html`<${View} key=${view} name=${name} query=${query} home=${home} summary=${summary} own=${remote ? undefined : agent.Config?.NodeName} />`}<//>
    <${Question} />`;
}

watchConnection();
const root = document.getElementById('app');
root.replaceChildren();
render(html`<${App} />`, root);
