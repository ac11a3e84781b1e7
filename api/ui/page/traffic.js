// Weights and shares of instances, and the editor for a service's traffic policy.

import { Conflict } from './parts/conflict.js';
import { DraftForm, useDraft, useDrafts } from './parts/drafts.js';
import { html, useState } from './parts/html.js';
import { moment, useLive, usePaced, useRead } from './parts/live.js';
import { Problem } from './parts/parts.js';
import { Effect, percentage, policyPath, preview, save } from './parts/preview.js';
import { useDenied } from './parts/rights.js';
import { count } from './parts/words.js';

const selectors = [['Tag', 'Tag'], ['Node', 'Node'], ['ServiceID', 'Instance ID']];

const canaryTag = 'canary';

const previewPause = 300; // milliseconds between previews while typing

export const zoneOf = (e) => e.Service.Locality?.Zone || e.Node.Locality?.Zone;

const standby = { drained: 'excluded', 'other-zone': 'other zone', 'no-remainder': 'standby', unhealthy: '', unreachable: 'unreachable' };

// hasOwnWeights reports whether the instances' weights are numbers that users have set, rather than
// numbers derived from a policy's percentages or zone preference.
export const hasOwnWeights = (policy) => policy !== undefined && !policy?.PreferZone && !policy?.Weights?.some((r) => r.Percent);

// ownTags omits the tag in which the policy publishes an instance's weight.
export const ownTags = (s, policy) => (s.Tags || []).filter((tag) => !policy?.WeightTag || !tag.startsWith(policy.WeightTag));

// Share shows an instance's share of the traffic. s is the instance's element in the response to
// /v1/shares, and is unset until that response arrives.
export const Share = ({ of: s, policy }) => html`<span class="share">${s && html`
  <span class="quiet">${standby[s.Reason] ?? (hasOwnWeights(policy) && `weight ${s.Weight}`)}</span>${' '}
  <b>${percentage(s.Share)}<span class="unseen"> of traffic</span></b>`}
</span>`;

const sameName = (a, b) => a.toLowerCase() === b.toLowerCase();

const unitOf = (rule) => ('Percent' in rule ? 'Percent' : 'Weight');

// ruleOf returns the position of the first rule that matches an entry, or -1.
const ruleOf = (rules, { Node, Service: s }) => rules.findIndex((r) => (!r.ServiceID || r.ServiceID === s.ID)
  && (!r.Node || sameName(r.Node, Node.Node)) && (!r.Tag || (s.Tags || []).some((tag) => sameName(tag, r.Tag))));

const drains = (rule) => Number(rule[unitOf(rule)]) === 0;

const targetOf = (r) => [r.ServiceID, r.Tag && `tag ${r.Tag}`, r.Node && `on ${r.Node}`].filter(Boolean).join(' ');

// placeOf returns a string made of the properties that determine where the agent sorts a rule: its
// selectors, and whether it drains instances.
const placeOf = (r) => JSON.stringify([...selectors.map(([name]) => r[name] || ''), drains(r)]);

// shadowOf returns the position of an earlier rule with the same selectors as the rule at the given
// position, or -1. The later rule can never apply.
const shadowOf = (rules, at) => rules.slice(0, at).findIndex((r) => (r.ServiceID || '') === (rules[at].ServiceID || '')
  && sameName(r.Node || '', rules[at].Node || '') && sameName(r.Tag || '', rules[at].Tag || ''));

function describe(policy, entries, separator = '; ') {
  const parts = (policy?.Weights || []).map((r, _, rules) => {
    const target = targetOf(r) || 'all others';
    if (!drains(r)) return `${target}: ${r.Percent ? `${r.Percent}%` : `weight ${r.Weight}`}`;
    const missed = targetOf(r) && entries.filter((e) => ruleOf([r], e) === 0 && !drains(rules[ruleOf(rules, e)])).length;
    return `${target}: ${missed ? `weight 0 not in effect for ${count(missed, 'instance')}, because an earlier rule matches` : 'weight 0'}`;
  });
  if (policy?.MinHealthyPercent) parts.push(`fails open below ${policy.MinHealthyPercent}% healthy`);
  if (policy?.PreferZone) parts.push(`prefers the caller's zone, up to an overload of ${policy.MaxOverloadPercent || 50}%`);
  if (policy?.WeightMeta) parts.push(`weights in the metadata key “${policy.WeightMeta}”`);
  if (policy?.WeightTag) parts.push(`weights in tags with the prefix “${policy.WeightTag}”`);
  return parts.join(separator) || 'none';
}

// useTraffic returns the live traffic policy of a service. policy is null if the service has none,
// and undefined while it is unknown.
export function useTraffic(service) {
  const { value: policy, error } = useLive(!moment.at && policyPath(service));
  return { service, policy, error, denied: useDenied('service', service) };
}

// drainingRule returns the rule that drains an entry, if there is one.
export function drainingRule(policy, entry) {
  const rule = policy?.Weights?.[ruleOf(policy.Weights, entry)];
  return rule && drains(rule) ? rule : undefined;
}

// removeRule asks the user for confirmation, and then removes the rule that drains the named
// instance.
export const removeRule = (service, policy, rule, name, remarks) => save(service, policy.ModifyIndex, { Policy: { ...policy, Weights: policy.Weights.filter((r) => r !== rule) } }, {
  title: `Restore traffic to ${rule.ServiceID && rule.Node ? name : 'all instances that this rule selects'}?`,
  text: [`This removes the rule “${targetOf(rule) || 'all others'}: weight 0”.`, ...remarks],
  button: 'Remove rule',
});

// Traffic shows the traffic policy of a service. entries holds the service's instances, and shares
// is the agent's response to /v1/shares.
export function Traffic({ traffic: { service, policy, error, denied }, entries, shares, version }) {
  const hasDraft = useDrafts()(policyPath(service));
  const [editing, edit] = useState(hasDraft);
  return html`${entries.some((e) => e.FailOpen) && html`<p class="problem" role="status">Failing open: too few instances are healthy, so critical instances receive traffic too.</p>`}
    ${entries.length > 0 && entries.every((e) => e.Drained) && html`<p class="problem" role="status">All instances are drained or have weight 0, so the service receives no traffic.</p>`}
    ${policy && shares?.Warnings.map((text) => html`<p class="problem" role="status">${text}</p>`)}
    ${shares?.Notes.map((text) => html`<p class="quiet">${text}</p>`)}
    ${error && html`<p class="quiet">Cannot read the traffic policy: ${error.message}</p>`}
    ${(policy !== undefined || (editing && hasDraft && !moment.at)) && (editing ? html`<${Editor} service=${service} version=${version} policy=${policy} entries=${entries} onEnd=${() => edit(false)} />` : html`<div class="traffic">
      <span class="quiet">Traffic policy: ${describe(policy, entries)}. ${denied}</span>
      ${!denied && html`<button type="button" onClick=${() => edit(true)}>Change weights</button>`}
    </div>`)}`;
}

// isPlaced reports whether a rule in a draft keeps its position, because no edit has affected its
// sort order. The agent chooses the positions of all other rules.
const isPlaced = (rule) => rule.place === placeOf(rule);

// restoreUnit returns a stored rule in the form in which it is edited. The servers store 0% as weight
// 0, and a number in the wrong unit can give instances many times the intended traffic. A rule for
// the tag "canary" becomes a percentage again. For any other rule with 0, the user must choose.
function restoreUnit(rule) {
  if (!drains(rule)) return rule;
  const { Weight, ...selected } = rule;
  return sameName(rule.Tag || '', canaryTag) ? { ...selected, Percent: 0 } : { ...rule, unitless: true };
}

const draftOf = (policy) => ({
  index: policy?.ModifyIndex || 0, base: describe(policy, [], '\n'),
  rules: (policy?.Weights || []).map((r) => ({ ...restoreUnit(r), place: placeOf(r) })), percent: policy?.MinHealthyPercent || 0,
  preferZone: Boolean(policy?.PreferZone), overload: policy?.MaxOverloadPercent || '', meta: policy?.WeightMeta || '', tag: policy?.WeightTag || '',
});

// editOf returns the request for the preview of a draft. It omits rules without a number. It also
// omits shadowed rules, because the agent would let such a rule replace the earlier one.
function editOf(draft) {
  const rules = (placed) => draft.rules.filter((r, i) => shadowOf(draft.rules, i) < 0 && isPlaced(r) === placed && r[unitOf(r)] !== '').map(({ place, unitless, ...r }) => ({ ...r, [unitOf(r)]: Number(r[unitOf(r)]) }));
  const zones = draft.preferZone && { PreferZone: true, MaxOverloadPercent: Number(draft.overload) };
  return { Policy: { Weights: rules(true), MinHealthyPercent: Number(draft.percent), ...zones, WeightMeta: draft.meta, WeightTag: draft.tag }, Set: rules(false) };
}

// warnOfIdleRules adds a warning to a preview for each new or changed rule that applies to none of the
// entries. Such a rule may be mistyped, but may also be meant for instances that register later.
function warnOfIdleRules(effect, policy, entries) {
  if (entries.length === 0 && effect.After.Instances.length > 0) return effect; // the entries have not arrived
  const rules = effect.Policy.Weights || [];
  const applied = new Set(entries.map((e) => ruleOf(rules, e)));
  const stored = new Set(policy?.Weights?.map((r) => JSON.stringify(r)));
  const idle = rules.filter((r, i) => targetOf(r) && !applied.has(i) && !stored.has(JSON.stringify(r)));
  const problem = (r) => (entries.some((e) => ruleOf([r], e) === 0) ? 'applies to no instance, because earlier rules come first' : 'matches no instance at present');
  return { ...effect, Warnings: [...effect.Warnings, ...idle.map((r) => `The rule “${targetOf(r)}” ${problem(r)}.`)] };
}

// Editor saves a policy only if it has not changed since editing began. version changes with the instances.
function Editor({ service, policy, entries, version, onEnd }) {
  const index = policy?.ModifyIndex || 0;
  const [draft, write, handle] = useDraft(policyPath(service), draftOf(policy));
  const { rules } = draft;
  const edit = editOf(draft);
  const { value: effect, error: rejection } = useRead(service, usePaced(JSON.stringify([edit, version]), previewPause),
    async (signal) => ({ value: await preview(service, edit, signal) }));
  const ordered = effect?.Policy.Weights || [];
  const matched = entries.map((e) => ordered[ruleOf(ordered, e)]).filter(Boolean).map(placeOf);
  const matches = (place) => matched.filter((m) => m === place).length;
  const now = describe(policy, [], '\n');
  const conflict = policy !== undefined && !handle.busy && index !== draft.index;
  const add = (rule, at = 0) => write({ rules: rules.toSpliced(at, 0, rule) });
  const afterSelective = rules.findLastIndex((r) => r.Tag || r.Node || r.ServiceID) + 1;
  const addInstance = ({ target }) => {
    const e = entries.find(({ key }) => key === target.value);
    target.value = '';
    if (e) add({ Node: e.Node.Node, ServiceID: e.Service.ID, Weight: (!policy?.Weights.some((r) => r.Percent) && e.Service.Weights.Passing) || 1 });
  };
  const amend = (previewed) => warnOfIdleRules(previewed, policy, entries);
  return html`<${DraftForm} class="policy" aria-label="Traffic policy" handle=${handle} what=${`the traffic policy of “${service}”`}
    save=${() => save(service, draft.index, edit, undefined, amend)} onEnd=${onEnd} blocked=${conflict}>
    <p class="quiet">The first matching rule applies. A percentage is for its instances together, and a weight for each. 0 excludes them.
      ${' '}New rules are saved in this order: weights of 0 for an ID, node or tag, then other rules by instance, by node and by tag.</p>
    ${conflict && html`<${Conflict} before=${draft.base} after=${now} onKeep=${() => write({ index, base: now })}>The policy was modified while you were editing it.<//>`}
    <div class="inline">
      <button type="button" onClick=${() => add({ Tag: canaryTag, Percent: 5 }, afterSelective)}>Add canary</button>
      <button type="button" onClick=${() => add({ Weight: '' }, afterSelective)}>Add rule</button>
      <select aria-label="Add a rule for an instance" onChange=${addInstance}><option value="">Add for an instance…</option>
        ${entries.map((e) => html`<option key=${e.key} value=${e.key}>${e.Service.ID} on ${e.Node.Node}</option>`)}</select>
    </div>
    ${rules.map((r, i) => html`<${Rule} rules=${rules} at=${i} matches=${matches(placeOf(r))} onChange=${(next) => write({ rules: next })} />`)}
    <div class="inline"><label>Fail open below this percentage of healthy instances (0: never)
      <input name="MinHealthyPercent" type="number" required min="0" max="100" value=${draft.percent} onInput=${(e) => write({ percent: e.target.value })} /></label></div>
    <div class="inline"><label>Prefer the caller's zone
      <input name="PreferZone" type="checkbox" checked=${draft.preferZone} onChange=${(e) => write({ preferZone: e.target.checked })} /></label>
      ${draft.preferZone && html`<label>Largest overload of an instance, in percent
        <input name="MaxOverloadPercent" type="number" min="1" max="1000" placeholder="50" value=${draft.overload} onInput=${(e) => write({ overload: e.target.value })} /></label>`}</div>
    <div class="inline labels"><label>Metadata key for weights (Kratos, Spring Cloud)
      <input name="WeightMeta" placeholder="none" spellcheck=${false} autocapitalize="off" value=${draft.meta} onInput=${(e) => write({ meta: e.target.value })} /></label>
      <label>Tag prefix for weights (Traefik)
        <input name="WeightTag" placeholder="none" spellcheck=${false} autocapitalize="off" value=${draft.tag} onInput=${(e) => write({ tag: e.target.value })} /></label></div>
    ${effect && !rejection && html`<h2>Preview</h2><p class="quiet result">Traffic policy: ${describe(effect.Policy, entries)}.</p><${Effect} of=${amend(effect)} />`}
    <${Problem} error=${rejection?.message !== handle.error?.message && rejection} />
  <//>`;
}

function Rule({ rules, at, matches, onChange }) {
  const rule = rules[at];
  const shadow = shadowOf(rules, at);
  const field = (name) => ({ name, value: rule[name] ?? '', onInput: (e) => onChange(rules.with(at, { ...rule, [name]: e.target.value })) });
  const unitButton = (unit) => {
    const { Weight, Percent, unitless, ...selected } = rule;
    return html`<button type="button" onClick=${() => onChange(rules.with(at, { ...selected, [unit]: Percent ?? Weight }))}>${unit === 'Weight' ? 'Use a weight' : 'Use a percentage'}</button>`;
  };
  return html`<div class="inline rule" role="group" aria-label=${`Rule ${at + 1}`}>
    ${selectors.map(([name, label]) => html`<label key=${name}>${label} <input placeholder="any" spellcheck=${false} autocapitalize="off" ...${field(name)} /></label>`)}
    ${rule.unitless ? html`<span>No traffic</span>`
    : unitOf(rule) === 'Percent' ? html`<label>Percent <input type="number" required min="0" max="100" step="0.01" ...${field('Percent')} /></label>`
    : html`<label>Weight <input type="number" required min="0" max="65535" ...${field('Weight')} /></label>`}
    ${unitButton(unitOf(rule) === 'Percent' ? 'Weight' : 'Percent')}${rule.unitless && unitButton('Weight')}
    <button type="button" disabled=${at === 0 || !isPlaced(rule)} onClick=${() => onChange(rules.toSpliced(at - 1, 2, rule, rules[at - 1]))}>Up</button>
    <button type="button" onClick=${() => onChange(rules.toSpliced(at, 1))}>Remove</button>
    ${shadow < 0 ? html`<span class="quiet">${count(matches, 'instance')}</span>` : html`<span class="warning">Will not be saved, because rule ${shadow + 1} selects the same instances.</span>`}
  </div>`;
}
