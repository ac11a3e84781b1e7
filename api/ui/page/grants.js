// The detail view and the edit form for a token, policy or role.

import { change, name as escape, readFirst, token } from './parts/agent.js';
import { Conflict, merge } from './parts/conflict.js';
import { DraftForm, useDraft, useDrafts } from './parts/drafts.js';
import { html, useState } from './parts/html.js';
import { Identities, withIdentities } from './parts/identities.js';
import { useRead } from './parts/live.js';
import { Facts, Head, Problem, confirm, useWork } from './parts/parts.js';
import { useDenied } from './parts/rights.js';
import { go, link } from './parts/route.js';
import { stamp } from './parts/words.js';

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

const onlyIn = ({ Datacenters }) => (Datacenters?.length ? ` (${Datacenters.join(', ')})` : '');
const templated = (t) => `${t.TemplateName} ${t.TemplateVariables?.Name || ''}`.trim() + onlyIn(t);
const serviceIdentity = (s) => s.ServiceName + onlyIn(s);
const nodeIdentity = (n) => `${n.NodeName} (${n.Datacenter})`;

const draftID = (kind, id) => `access/${kind}/${id}`;

// Grant renders the detail view of a token, policy or role, or its form. version changes with the
// object. The caller must mount a new Grant for an edit, so that the form starts from a new read.
export function Grant({ path, version, editing }) {
  const [kind, ...rest] = path.split('/');
  const id = rest.join('/');
  const address = `/v1/acl/${kinds[kind]}/${escape(id)}`;
  const { value: g, headers, error } = useRead(editing ? address : `${address}?stale`, version);
  const hasDraft = useDrafts()(draftID(kind, id));
  const join = kind === 'tokens' && rest.length > 1 && rest[0]; // the accessor ID of a node token is JOIN/NODE
  const denied = useDenied('acl');
  const [run, busy, failure] = useWork();
  const name = g?.Name || g?.Description || id;
  if (!g || editing) {
    return html`<${Head} view=${`access/${kind}`} kind=${kinds[kind]} name=${name} /><${Problem} error=${failure} /><${Problem} error=${error} />
      ${editing && (g || hasDraft) && html`<${Form} kind=${kind} id=${id} of=${g ?? undefined} />`}`;
  }
  const warning = headers.get('X-Muster-Warning');
  const remove = async () => {
    const text = [losses[kind], g.SecretID && g.SecretID === token.get() && 'You are logged in with this token, and will need another one to go on.'].filter(Boolean);
    if (await confirm({ title: `Delete ${name}?`, text, button: 'Delete' })) {
      run(async () => {
        await change('DELETE', address);
        go(link('access', kind));
      });
    }
  };
  return html`<${Head} view=${`access/${kind}`} kind=${kinds[kind]} name=${name}>${g.Name && html`<p class="quiet">${g.Description}</p>`}
      ${join ? html`<p class="quiet">This token is derived from a <a href=${link('access', `tokens/${join}`)}>join token</a>. It has that token's permissions, but writes only its own node, and cannot use ACLs.</p>`
    : denied ? html`<p class="quiet">${denied}</p>` : html`<div class="buttons">
        <a class="button" href=${link('access', path, { edit: '' })}>Edit</a><button type="button" disabled=${busy} onClick=${remove}>Delete</button></div>`}<//>
    <${Problem} error=${failure} /><${Problem} error=${error} />
    ${warning && html`<p class="warning">Warning: ${warning}</p>`}
    ${g.Rules !== undefined && html`<pre class="value" tabindex="0" aria-label="Rules">${g.Rules || 'No rules.'}</pre>`}
    <${Facts} of=${[[g.AccessorID ? 'Accessor ID' : 'ID', html`<code>${g.AccessorID || g.ID}</code>`],
    ['Secret ID', g.SecretID && html`<details><summary>Show</summary><code>${g.SecretID}</code></details>`],
    ['Datacenters', kind === 'policies' && (g.Datacenters?.join(', ') || 'all')],
    ['Scope', kind === 'tokens' && (g.Local ? 'local: valid only in this datacenter' : 'global: valid in all datacenters')],
    ['Policies', links(g.Policies, 'policies')], ['Roles', links(g.Roles, 'roles')],
    ['Service identities', g.ServiceIdentities?.map(serviceIdentity).join(', ')],
    ['Node identities', g.NodeIdentities?.map(nodeIdentity).join(', ')],
    ['Templated policies', g.TemplatedPolicies?.map(templated).join(', ')],
    ['Auth method', g.AuthMethod && html`<a href=${link('access', `auth-methods/${g.AuthMethod}`)}>${g.AuthMethod}</a>`],
    ['Created', g.CreateTime && stamp(g.CreateTime)], ['Expires', g.ExpirationTime && stamp(g.ExpirationTime)]]} />`;
}

const rules = 'service "web" { policy = "read" }\nkey_prefix "web/" { policy = "write" }';

// Picked renders a checkbox for each policy or role. It reads them again when version changes.
function Picked({ kind, field, fields, write, version }) {
  const all = useRead(`/v1/acl/${kind}?stale`, version).value || [];
  const has = (x) => fields[field].some((y) => y.ID === x.ID);
  const pick = (x) => write({ [field]: has(x) ? fields[field].filter((y) => y.ID !== x.ID) : [...fields[field], { ID: x.ID, Name: x.Name }] });
  return all.length > 0 && html`<fieldset><legend>${field}</legend>${all.map((x) => html`<label key=${x.ID}>
    <input type="checkbox" checked=${has(x)} onChange=${() => pick(x)} /> <span>${x.Name} <span class="quiet">${x.Description}</span></span></label>`)}</fieldset>`;
}

const secondsPer = { w: 604_800, d: 86_400, h: 3600, m: 60, s: 1 };
const longestExpiry = 36_500 * secondsPer.d;

// expiryOf converts a duration such as "1w 2d" for the API, which accepts no unit above hours, and
// takes 0 to mean that a token never expires. It throws an error if the duration is invalid.
function expiryOf(typed) {
  const text = typed.replace(/\s/g, '');
  const parts = [...text.matchAll(/(\d*\.?\d+)([wdhms])/g)];
  const seconds = parts.reduce((sum, [, number, unit]) => sum + number * secondsPer[unit], 0);
  if (parts.map(([part]) => part).join('') !== text || seconds < secondsPer.m || seconds > longestExpiry) {
    throw new Error(`Invalid expiry “${typed}”. Enter a duration between one minute and 100 years, such as 30m, 24h, 7d or 1w. For a token that never expires, leave the field empty.`);
  }
  return `${Math.round(seconds)}s`;
}

// bodies build the request body for each type from the form's fields.
const bodies = {
  tokens: ({ Name, Rules, ExpirationTTL, ...rest }) => withIdentities({ ...rest, ...(ExpirationTTL && { ExpirationTTL: expiryOf(ExpirationTTL) }) }),
  policies: ({ Policies, Roles, ExpirationTTL, ...rest }) => rest,
  roles: ({ Rules, Roles, ExpirationTTL, ...rest }) => withIdentities(rest),
};

// fieldsOf returns the form's fields for an object. A draft must not hold a token's secret ID.
const fieldsOf = ({ SecretID, ...g } = {}) => ({ Name: '', Description: '', Rules: '', Policies: [], Roles: [], ExpirationTTL: '', ...g });

// describe returns the content of a token, policy or role as lines, for a comparison. It must include
// every field that an update can change, because a save overwrites any difference that it omits.
function describe(g) {
  const lines = (label, items, text) => (items || []).map((item) => `${label}: ${text(item)}`);
  return [g.Name && `Name: ${g.Name}`, g.Description && `Description: ${g.Description}`, ...lines('Datacenter', g.Datacenters, String),
    ...lines('Policy', g.Policies, (p) => p.Name), ...lines('Role', g.Roles, (r) => r.Name), ...lines('Service identity', g.ServiceIdentities, serviceIdentity),
    ...lines('Node identity', g.NodeIdentities, nodeIdentity), ...lines('Templated policy', g.TemplatedPolicies, templated), g.Rules].filter(Boolean).join('\n');
}

// findUnlisted returns the ticked policies and roles that the datacenter does not list, each with its field.
async function findUnlisted(fields) {
  const found = await Promise.all(['Policies', 'Roles'].filter((field) => fields[field].length > 0).map(async (field) => {
    const { value: all } = await readFirst(`/v1/acl/${field.toLowerCase()}`);
    return fields[field].filter((x) => !all.some((y) => y.ID === x.ID)).map((x) => ({ ...x, field }));
  }));
  return found.flat();
}

// Form creates a token, policy or role, or updates the one with the given ID. An update uses
// check-and-set. If someone else has changed the object, the form includes that change, and shows
// it. If both have changed the same text, the form cannot be saved until the user has decided.
export function Form({ kind, id = '', of }) {
  const [{ base, conflict, ...fields }, write, handle] = useDraft(draftID(kind, id), { ...fieldsOf(of), base: fieldsOf(of) });
  const [listed, listAgain] = useState(0);
  const field = (key) => ({ value: fields[key], onInput: (e) => write({ [key]: e.target.value }) });
  const address = `/v1/acl/${kinds[kind]}${id && `/${escape(id)}`}`;
  const put = (index) => {
    // With strict, the agent refuses rules that it would ignore, such as a misspelled deny rule.
    const query = [id && `cas=${index}`, fields.Rules !== base.Rules && 'strict'].filter(Boolean).join('&');
    return change('PUT', `${address}${query && `?${query}`}`, bodies[kind](fields));
  };
  const readCurrent = async () => {
    const { value } = await readFirst(address);
    if (!value) throw new Error(`Not saved: somebody has deleted this ${kinds[kind]}.`);
    return fieldsOf(value);
  };
  const untickDeleted = async () => {
    const unlisted = await findUnlisted(fields);
    // A secondary datacenter lists only what it has replicated, but can read a token from the primary
    // datacenter. A policy or role that the object still has therefore exists.
    const current = id && unlisted.length > 0 ? await readCurrent() : fieldsOf();
    const deleted = unlisted.filter((x) => !current[x.field].some((y) => y.ID === x.ID));
    if (deleted.length === 0) return;
    const existing = (from) => Object.fromEntries(['Policies', 'Roles'].map((key) => [key, from[key].filter((x) => !deleted.some((y) => y.ID === x.ID))]));
    write({ ...existing(fields), base: { ...base, ...existing(base) } });
    listAgain(listed + 1);
    const names = deleted.map((x) => `the ${kinds[x.field.toLowerCase()]} “${x.Name}”`).join(' and ');
    throw new Error(`Not saved: somebody has deleted ${names}. The form now includes that change. Review it, and save again.`);
  };
  const save = async (index = base.ModifyIndex) => {
    await untickDeleted();
    try {
      return await put(index);
    } catch (error) {
      if (error.status !== 412) throw error;
    }
    const current = await readCurrent();
    // A secondary datacenter can still return the old version, until replication has caught up.
    if (current.ModifyIndex === index) throw new Error(`Not saved: this ${kinds[kind]} was just modified. Save again to see the change.`);
    if (describe(current) === describe(base)) return save(current.ModifyIndex);
    const merged = merge(base, fields, current);
    const contested = ['Name', 'Description', 'Rules'].filter((key) => current[key] !== base[key] && current[key] !== merged[key]);
    write({ ...merged, base: current, conflict: { before: describe(base), after: describe(current), contested } });
    listAgain(listed + 1);
    return false;
  };
  const title = fields.Name || fields.Description || id;
  const undecided = conflict?.contested.length > 0;
  const leave = (saved) => go(link('access', [kind, saved ? saved.AccessorID || saved.ID : id].filter(Boolean).join('/')));
  return html`<${DraftForm} handle=${handle} what=${`the ${kinds[kind]}${title && ` “${title}”`}`} button=${id ? 'Save' : 'Create'} save=${save} onEnd=${leave} blocked=${undecided}>
    ${kind !== 'tokens' && html`<label>Name <input required spellcheck=${false} ...${field('Name')} /></label>`}
    <label>Description <input ...${field('Description')} /></label>
    ${kind === 'tokens' && !id && html`<label>Expires after <input placeholder="A duration such as 24h or 7d; empty for no expiration" ...${field('ExpirationTTL')} /></label>`}
    ${kind === 'policies' ? html`<label>Rules <textarea spellcheck=${false} placeholder=${rules} ...${field('Rules')}></textarea></label>`
    : html`<${Picked} kind="policies" field="Policies" fields=${fields} write=${write} version=${listed} />`}
    ${kind === 'tokens' && html`<${Picked} kind="roles" field="Roles" fields=${fields} write=${write} version=${listed} />`}
    ${kind !== 'policies' && html`<${Identities} fields=${fields} write=${write} />`}
    ${conflict && html`<${Conflict} before=${conflict.before} after=${conflict.after} onKeep=${undecided && (() => write({ conflict: null }))}>
      Not saved: this ${kinds[kind]} was modified while you were editing it, as shown below.${' '}
      ${undecided ? `The form still has your version of the ${conflict.contested.join(' and ').toLowerCase()}. If you keep your version, saving undoes the other change there, unless you repeat that change in the form.`
    : 'The form now includes that change. Review it, and save again.'}<//>`}
  <//>`;
}
