// An auth method and its binding rules, read-only.

import { name as escape } from './parts/agent.js';
import { html } from './parts/html.js';
import { useLive, useRead } from './parts/live.js';
import { Facts, Head, Problem, codes, pairs } from './parts/parts.js';
import { count } from './parts/words.js';

const withoutUser = (url) => codes(url?.replace(/\/\/[^/]*@/, '//'));

// Only these settings are displayed, because others can hold credentials. The API accepts their
// names in any case.
const settings = [['host', 'API server', withoutUser], ['jwksurl', 'JWKS URL', withoutUser], ['oidcdiscoveryurl', 'OIDC discovery URL', withoutUser],
  ['boundissuer', 'Issuer', codes], ['boundaudiences', 'Audiences', codes], ['claimmappings', 'Claims', pairs], ['listclaimmappings', 'List claims', pairs]];

export function Method({ name, version }) {
  const { value: m, error } = useRead(`/v1/acl/auth-method/${escape(name)}?stale`, version);
  const rules = useLive(m && `/v1/acl/binding-rules?authmethod=${escape(name)}`);
  const config = new Map(Object.entries(m?.Config || {}).map(([key, value]) => [key.toLowerCase(), value]));
  return html`<${Head} view="access/auth-methods" kind="Auth method" name=${name}><p class="quiet">${m?.Description}</p><//>
    <${Problem} error=${error || rules.error} />
    ${m && html`<${Facts} of=${[['Type', m.Type], ['Display name', m.DisplayName], ['Token TTL', m.MaxTokenTTL || 'none'], ['Token locality', m.TokenLocality || 'local'],
    ...settings.map(([key, label, draw]) => [label, draw(config.get(key))])]} />`}
    ${rules.value && html`<h2>${count(rules.value.length, 'binding rule')}</h2>
      <ul class="cards">${rules.value.map((r) => html`<li key=${r.ID}>${r.BindType} ${codes([r.BindName, r.BindVars?.Name].filter(Boolean))}
        <span class="quiet">${r.Description}</span><pre>${r.Selector || 'Applies to every login.'}</pre></li>`)}</ul>`}`;
}
