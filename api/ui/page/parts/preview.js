// Previews of changes to a traffic policy. The agent orders the rules and computes the shares.

import { change, name as escape, send } from './agent.js';
import { html } from './html.js';
import { decode } from './json.js';
import { confirm } from './parts.js';
import { count } from './words.js';

const shownChanges = 8;

export const percentage = (share) => share.toLocaleString('en', { style: 'percent', maximumSignificantDigits: 3 });

export const policyPath = (service) => `/v1/traffic/${escape(service)}`;

const previewPath = (service) => `/v1/traffic-preview/${escape(service)}`;

export const preview = async (service, edit, signal) => decode(await (await send('POST', previewPath(service), { body: edit, signal })).text());

const shareText = (s) => (s.Reason === 'drained' ? 'drained' : percentage(s.Share));

// Effect shows what a change to a traffic policy would do: the largest changes in the instances'
// traffic shares, and the percentages and drains that would stop applying.
export function Effect({ of: { Before, After, Notes, Warnings } }) {
  const distance = ([before, after]) => Math.abs(after.Share - before.Share);
  const changed = Before.Instances.map((before, i) => [before, After.Instances[i]])
    .filter(([before, after]) => shareText(before) !== shareText(after)).sort((a, b) => distance(b) - distance(a));
  return html`<div class="effect">
    ${[...Warnings, ...After.Warnings].map((text) => html`<p class="problem">${text}</p>`)}
    ${Notes.map((text) => html`<p>${text}</p>`)}
    ${changed.length === 0 ? html`<p class="quiet">No share changes.</p>` : html`<table aria-label="Changed shares">
      <thead><tr><th>Instance</th><th>Before</th><th>After</th></tr></thead>
      <tbody>${changed.slice(0, shownChanges).map(([before, after]) => html`<tr>
        <td>${after.ServiceID} <span class="quiet">on ${after.Node}</span></td><td>${shareText(before)}</td><td><b>${shareText(after)}</b></td></tr>`)}</tbody></table>`}
    ${changed.length > shownChanges && html`<p class="quiet">and ${count(changed.length - shownChanges, 'more instance')}</p>`}
  </div>`;
}

// questionFor returns the confirmation dialog to show before a change is saved, or a false value if
// the change needs no confirmation.
function questionFor({ Before, After, Warnings }, usual) {
  const serves = (shares) => shares.Instances.some((s) => s.Share > 0);
  if (serves(Before) && !serves(After)) return { title: 'Stop all traffic?', text: ['Service discovery will return no instance of this service.'], button: 'Stop all traffic' };
  return usual || (Warnings.length > 0 && { title: 'Save despite these effects?', text: [], button: 'Save anyway' });
}

// save applies an edit to a service's traffic policy, provided that the policy still has the given
// index. It resolves to false if the user cancels. amend can add warnings to the agent's preview.
export async function save(service, index, edit, usualQuestion, amend = (effect) => effect) {
  const effect = amend(await change('POST', previewPath(service), edit)); // unlike preview, change has a timeout
  const question = questionFor(effect, usualQuestion);
  if (question && !await confirm({ ...question, detail: html`<${Effect} of=${effect} />` })) return false;
  const { Policy: p } = effect;
  const target = `${policyPath(service)}?cas=${index}`;
  const empty = !(p.Weights?.length || p.MinHealthyPercent || p.PreferZone || p.WeightMeta || p.WeightTag);
  if (!await (empty ? change('DELETE', `${target}&all`) : change('PUT', target, p))) throw new Error('Not saved: the policy was modified in the meantime.');
  return true;
}
