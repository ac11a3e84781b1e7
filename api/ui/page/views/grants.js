// The detail view and the edit form for a token, policy or role.

import { change, name as escape, read } from '../parts/agent.js';
import { useDraft } from '../parts/drafts.js';
import { html } from '../parts/html.js';
import { Identities, withIdentities } from '../parts/identities.js';
import { useRead } from '../parts/live.js';
import { Facts, Head, Problem, confirm, useWork } from '../parts/parts.js';
import { useDenied } from '../parts/rights.js';
import { go, link } from '../parts/route.js';
import { stamp } from '../parts/words.js';

export const kinds = { tokens: 'token', policies: 'policy', roles: 'role' };

const losses = {
  tokens: 'Requests that use this token will be rejected.',
  policies: 'Tokens and roles with this policy will lose its permissions.',
  roles: 'Tokens with this role will lose its permissions.',
};

const links = (of, kind) => of?.length > 0 && of.map((x) => html`<a key=${x.ID} href=${link('access', `${kind}/${x.ID}`)}>${x.Name}</a> `);

// granted summarizes the permissions of a token or role in one line.
export const granted = (g) => [
  ...(g.Policies || []).map((p) => p.Name), ...(g.Roles || []).map((r) => `role ${r.Name}`),
  ...(g.ServiceIdentities || []).map((s) => `service ${s.ServiceName}`), ...(g.NodeIdentities || []).map((n) => `node ${n.NodeName}`),
  ...(g.TemplatedPolicies || []).map(templated),
].join(', ');

const templated = (t) => `${t.TemplateName} ${t.TemplateVariables?.Name || ''}`.trim();

// Grant renders the detail view of a token, policy or role.
export function Grant({ path, editing }) {
  const [kind, ...id] = path.split('/');
  const address = `/v1/acl/${kinds[kind]}/${escape(id.join('/'))}`;
  const { value: g, error } = useRead(address, editing);
  const denied = useDenied('acl');
  const [run, busy, failure] = useWork();
  if (!g) return html`<${Head} view=${`access/${kind}`} kind=${kinds[kind]} name=${id.join('/')} /><${Problem} error=${error} />`;
  const name = g.Name || g.Description || g.AccessorID;
  if (editing) return html`<${Head} view=${`access/${kind}`} kind=${kinds[kind]} name=${name} /><${Form} key=${path} kind=${kind} of=${g} />`;
  const remove = async () => {
    if (await confirm({ title: `Delete ${name}?`, text: [losses[kind]], button: 'Delete' })) {
      run(async () => {
        await change('DELETE', address);
        go(link('access', kind));
      });
    }
  };
  return html`<${Head} view=${`access/${kind}`} kind=${kinds[kind]} name=${name}>${g.Name && html`<p class="quiet">${g.Description}</p>`}
      ${denied ? html`<p class="quiet">${denied}</p>` : html`<div class="buttons">
        <a class="button" href=${link('access', path, { edit: '' })}>Edit</a><button type="button" disabled=${busy} onClick=${remove}>Delete</button></div>`}<//>
    <${Problem} error=${failure} />
    ${g.Rules !== undefined && html`<pre class="value" tabindex="0" aria-label="Rules">${g.Rules || 'No rules.'}</pre>`}
    <${Facts} of=${[[g.AccessorID ? 'Accessor ID' : 'ID', html`<code>${g.AccessorID || g.ID}</code>`],
    ['Secret ID', g.SecretID && html`<details><summary>Show</summary><code>${g.SecretID}</code></details>`],
    ['Policies', links(g.Policies, 'policies')], ['Roles', links(g.Roles, 'roles')],
    ['Service identities', g.ServiceIdentities?.map((s) => `${s.ServiceName}${s.Datacenters ? ` (${s.Datacenters.join(', ')})` : ''}`).join(', ')],
    ['Node identities', g.NodeIdentities?.map((n) => `${n.NodeName} (${n.Datacenter})`).join(', ')],
    ['Templated policies', g.TemplatedPolicies?.map(templated).join(', ')],
    ['Auth method', g.AuthMethod && html`<a href=${link('access', `auth-methods/${g.AuthMethod}`)}>${g.AuthMethod}</a>`],
    ['Created', g.CreateTime && stamp(g.CreateTime)], ['Expires', g.ExpirationTime && stamp(g.ExpirationTime)]]} />`;
}

const rules = 'service "web" { policy = "read" }\nkey_prefix "web/" { policy = "write" }';

// Picked renders a checkbox for each policy or role.
function Picked({ kind, field, fields, write }) {
  const all = useRead(`/v1/acl/${kind}`).value || [];
  const has = (x) => fields[field].some((y) => y.ID === x.ID);
  const pick = (x) => write({ [field]: has(x) ? fields[field].filter((y) => y.ID !== x.ID) : [...fields[field], { ID: x.ID, Name: x.Name }] });
  return all.length > 0 && html`<fieldset><legend>${field}</legend>${all.map((x) => html`<label key=${x.ID}>
    <input type="checkbox" checked=${has(x)} onChange=${() => pick(x)} /> <span>${x.Name} <span class="quiet">${x.Description}</span></span></label>`)}</fieldset>`;
}

// bodies build the request body for each type from the form's fields.
const bodies = {
  tokens: ({ Name, Rules, ExpirationTTL, ...rest }) => withIdentities({ ...rest, ...(ExpirationTTL && { ExpirationTTL }) }),
  policies: ({ Policies, Roles, ExpirationTTL, ...rest }) => rest,
  roles: ({ Rules, Roles, ExpirationTTL, ...rest }) => withIdentities(rest),
};

// Form creates or updates a token, policy or role, and warns of concurrent changes.
export function Form({ kind, of }) {
  const id = of?.AccessorID || of?.ID || '';
  const [fields, write, forget, giveUp] = useDraft(`access/${kind}/${id}`, { Name: '', Description: '', Rules: '', Policies: [], Roles: [], ExpirationTTL: '', ...of });
  const [run, busy, error] = useWork();
  const field = (key) => ({ value: fields[key], onInput: (e) => write({ [key]: e.target.value }) });
  const address = `/v1/acl/${kinds[kind]}${id && `/${id}`}`;
  const save = (event) => {
    event.preventDefault();
    run(async () => {
      const { Hash } = id ? (await read(address)).value : fields;
      if (Hash !== fields.Hash) {
        write({ Hash });
        throw new Error(`Not saved: this ${kinds[kind]} was modified while you were editing it. Save again to overwrite that change.`);
      }
      const saved = await change('PUT', address, bodies[kind](fields));
      forget();
      go(link('access', `${kind}/${saved.AccessorID || saved.ID}`));
    });
  };
  const leave = async () => await giveUp() && go(link('access', id ? `${kind}/${id}` : kind));
  return html`<form class="editor" onSubmit=${save}>
    ${kind !== 'tokens' && html`<label>Name <input required spellcheck=${false} ...${field('Name')} /></label>`}
    <label>Description <input ...${field('Description')} /></label>
    ${kind === 'tokens' && !id && html`<label>Expires after <input placeholder="A duration such as 24h; empty for no expiration" ...${field('ExpirationTTL')} /></label>`}
    ${kind === 'policies' ? html`<label>Rules <textarea spellcheck=${false} readonly=${busy} placeholder=${rules} ...${field('Rules')}></textarea></label>`
    : html`<${Picked} kind="policies" field="Policies" fields=${fields} write=${write} />`}
    ${kind === 'tokens' && html`<${Picked} kind="roles" field="Roles" fields=${fields} write=${write} />`}
    ${kind !== 'policies' && html`<${Identities} fields=${fields} write=${write} />`}
    <${Problem} error=${error} />
    <div class="buttons"><button class="primary" disabled=${busy}>${id ? 'Save' : 'Create'}</button><button type="button" onClick=${leave}>Cancel</button></div>
  </form>`;
}
