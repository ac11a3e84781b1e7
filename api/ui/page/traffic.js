// Weights and shares of instances, and the editor for a service's traffic policy.

import { change, name as escape } from './agent.js';
import { useDraft, useDrafts } from './drafts.js';
import { html, useState } from './html.js';
import { moment, useLive } from './live.js';
import { Problem, confirm, useWork } from './parts.js';
import { useDenied } from './rights.js';
import { count } from './words.js';

const selectors = [['Tag', 'Tag'], ['Node', 'Node'], ['ServiceID', 'Instance ID']];

export const zoneOf = (e) => e.Service.Locality?.Zone || e.Node.Locality?.Zone;

const standby = { drained: 'drained', 'other-zone': 'other zone', 'no-remainder': 'standby', unhealthy: '' };

// Share shows an element of the agent's response to /v1/shares, which may not have arrived yet.
export const Share = ({ of: s }) => html`<span class="share">${s && html`
  <span class="quiet">${standby[s.Reason] ?? `weight ${s.Weight}`}</span>${' '}
  <b>${s.Share.toLocaleString('en', { style: 'percent', maximumSignificantDigits: 3 })}<span class="unseen"> of traffic</span></b>`}
</span>`;

const sameName = (a, b) => a.toLowerCase() === b.toLowerCase();

const unitOf = (rule) => ('Percent' in rule ? 'Percent' : 'Weight');

// ruleOf returns the position of the first rule that matches an entry, or -1.
const ruleOf = (rules, { Node, Service: s }) => rules.findIndex((r) => (!r.ServiceID || r.ServiceID === s.ID)
  && (!r.Node || sameName(r.Node, Node.Node)) && (!r.Tag || (s.Tags || []).some((tag) => sameName(tag, r.Tag))));

function describe(policy) {
  const parts = (policy?.Weights || []).map((r) => {
    const target = [r.ServiceID, r.Tag && `tag ${r.Tag}`, r.Node && `on ${r.Node}`].filter(Boolean).join(' ') || 'all others';
    return `${target}: ${(r.Percent && `${r.Percent}%`) || (r.Weight ? `weight ${r.Weight}` : 'drained')}`;
  });
  if (policy?.MinHealthyPercent) parts.push(`fails open below ${policy.MinHealthyPercent}% healthy`);
  if (policy?.PreferZone) parts.push(`prefers the caller's zone, up to an overload of ${policy.MaxOverloadPercent || 50}%`);
  return parts.join('; ') || 'none';
}

// Traffic shows the policy of a service. entries are its instances, and shares the agent's response about them.
export function Traffic({ service, entries, shares }) {
  const path = `/v1/traffic/${escape(service)}`;
  const { value: policy, error } = useLive(!moment.at && path);
  const denied = useDenied('service', service);
  const [editing, edit] = useState(useDrafts()(path));
  return html`${entries.some((e) => e.FailOpen) && html`<p class="problem" role="status">Failing open: too few instances are healthy, so critical instances receive traffic too.</p>`}
    ${entries.length > 0 && entries.every((e) => e.Drained) && html`<p class="problem" role="status">All instances are drained, so the service receives no traffic.</p>`}
    ${policy && shares?.Warnings.map((text) => html`<p class="problem" role="status">${text}</p>`)}
    ${shares?.Notes.map((text) => html`<p class="quiet">${text}</p>`)}
    ${error && html`<p class="quiet">Cannot read the traffic policy: ${error.message}</p>`}
    ${policy !== undefined && (editing ? html`<${Editor} path=${path} policy=${policy} entries=${entries} onEnd=${() => edit(false)} />` : html`<div class="traffic">
      <span class="quiet">Traffic policy: ${describe(policy)}. ${denied}</span>
      ${!denied && html`<button type="button" onClick=${() => edit(true)}>Change weights</button>`}
    </div>`)}`;
}

// Editor saves a policy only if it has not changed since editing began.
function Editor({ path, policy, entries, onEnd }) {
  const index = policy?.ModifyIndex || 0;
  const [draft, write, forget, giveUp] = useDraft(path, {
    index, rules: policy?.Weights || [], percent: policy?.MinHealthyPercent || 0, preferZone: Boolean(policy?.PreferZone), overload: policy?.MaxOverloadPercent || '',
  });
  const [run, busy, error] = useWork();
  const { rules } = draft;
  const matched = entries.map((e) => ruleOf(rules, e));
  const conflict = !busy && index !== draft.index;
  const add = (rule, at = 0) => write({ rules: rules.toSpliced(at, 0, rule) });
  const afterSelective = rules.findLastIndex((r) => r.Tag || r.Node || r.ServiceID) + 1; // so that a new rule cannot end a drain
  const addInstance = ({ target }) => {
    const e = entries.find(({ key }) => key === target.value);
    target.value = '';
    if (e) add({ Node: e.Node.Node, ServiceID: e.Service.ID, Weight: (!policy?.Weights.some((r) => r.Percent) && e.Service.Weights.Passing) || 1 });
  };
  const save = async (event) => {
    event.preventDefault();
    const body = { Weights: rules.map((r) => ({ ...r, [unitOf(r)]: Number(r[unitOf(r)]) })), MinHealthyPercent: Number(draft.percent) };
    if (draft.preferZone) Object.assign(body, { PreferZone: true, MaxOverloadPercent: Number(draft.overload) });
    const drainsAll = entries.length > 0 && matched.every((i) => (body.Weights[i]?.Weight ?? body.Weights[i]?.Percent) === 0);
    if (drainsAll && !await confirm({ title: 'Drain all instances?', text: ['Service discovery will return no instance of this service.'], button: 'Drain all' })) return;
    run(async () => {
      const target = `${path}?cas=${draft.index}`;
      const saved = await (rules.length || body.MinHealthyPercent || body.PreferZone ? change('PUT', target, body) : change('DELETE', target));
      if (!saved) throw new Error('Not saved: the policy was modified while you were editing it.');
      forget();
      onEnd();
    });
  };
  return html`<form class="policy" aria-label="Traffic policy" onSubmit=${save}>
    <p class="quiet">The first matching rule applies. A percentage is for its instances together, and a weight for each. 0 drains them.</p>
    ${conflict && html`<div class="problem" role="alert"><p>The policy was modified while you were editing it. It is now: ${describe(policy)}.</p>
      <button type="button" onClick=${() => write({ index })}>Keep my version</button></div>`}
    <div class="inline">
      <button type="button" onClick=${() => add({ Tag: 'canary', Percent: 5 }, afterSelective)}>Add canary</button>
      <button type="button" onClick=${() => add({ Weight: '' }, afterSelective)}>Add rule</button>
      <select aria-label="Add a rule for an instance" onChange=${addInstance}><option value="">Add for an instance…</option>
        ${entries.map((e) => html`<option key=${e.key} value=${e.key}>${e.Service.ID} on ${e.Node.Node}</option>`)}</select>
    </div>
    ${rules.map((_, i) => html`<${Rule} rules=${rules} at=${i} matches=${matched.filter((m) => m === i).length} onChange=${(next) => write({ rules: next })} />`)}
    <div class="inline"><label>Fail open below this percentage of healthy instances (0: never)
      <input name="MinHealthyPercent" type="number" required min="0" max="100" value=${draft.percent} onInput=${(e) => write({ percent: e.target.value })} /></label></div>
    <div class="inline"><label>Prefer the caller's zone
      <input name="PreferZone" type="checkbox" checked=${draft.preferZone} onChange=${(e) => write({ preferZone: e.target.checked })} /></label>
      ${draft.preferZone && html`<label>Largest overload of an instance, in percent
        <input name="MaxOverloadPercent" type="number" min="1" max="1000" placeholder="50" value=${draft.overload} onInput=${(e) => write({ overload: e.target.value })} /></label>`}</div>
    <${Problem} error=${error} />
    <div class="buttons"><button class="primary" disabled=${busy || conflict}>Save</button><button type="button" onClick=${async () => await giveUp() && onEnd()}>Cancel</button></div>
  </form>`;
}

function Rule({ rules, at, matches, onChange }) {
  const rule = rules[at];
  const field = (name) => ({ name, value: rule[name] ?? '', onInput: (e) => onChange(rules.with(at, { ...rule, [name]: e.target.value })) });
  const switchUnit = () => {
    const { Weight, Percent, ...selected } = rule;
    onChange(rules.with(at, unitOf(rule) === 'Percent' ? { ...selected, Weight: Percent } : { ...selected, Percent: Weight }));
  };
  return html`<div class="inline rule" role="group" aria-label=${`Rule ${at + 1}`}>
    ${selectors.map(([name, label]) => html`<label key=${name}>${label} <input placeholder="any" spellcheck=${false} autocapitalize="off" ...${field(name)} /></label>`)}
    ${unitOf(rule) === 'Percent' ? html`<label>Percent <input type="number" required min="0" max="100" step="0.01" ...${field('Percent')} /></label>`
    : html`<label>Weight <input type="number" required min="0" max="65535" ...${field('Weight')} /></label>`}
    <button type="button" onClick=${switchUnit}>${unitOf(rule) === 'Percent' ? 'Use a weight' : 'Use a percentage'}</button>
    <button type="button" disabled=${at === 0} onClick=${() => onChange(rules.toSpliced(at - 1, 2, rule, rules[at - 1]))}>Up</button>
    <button type="button" onClick=${() => onChange(rules.toSpliced(at, 1))}>Remove</button>
    <span class="quiet">${count(matches, 'instance')}</span>
  </div>`;
}
