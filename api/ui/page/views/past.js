// The point-in-time selector and the key history.

import { change, name as escape, read } from '../parts/agent.js';
import { html, useState } from '../parts/html.js';
import { moment, show, useHeard, useRead } from '../parts/live.js';
import { Problem, confirm, useWork } from '../parts/parts.js';
import { asText, compare, fromBase64, jsonWarning } from '../parts/value.js';
import { When, span, stamp } from '../parts/words.js';
import { Author } from '../parts/authors.js';

const hour = 3_600_000;

// oldest returns the earliest time for which the servers have history. It requests an earlier time,
// and takes the timestamp from the error message. If the error has no timestamp, it returns one
// hour ago.
async function oldest() {
  const { message = '' } = await read('/v1/kv/?keys&separator=/&stale&at=1970-01-01T00:00:01Z').catch((error) => error);
  return Date.parse(message.match(/2\d{3}-\d\d-\d\dT[\d:.]+Z/)?.[0]) || Date.now() - hour;
}

// Past selects a point in time.
export function Past() {
  const [range, set] = useState(null);
  const { at } = useHeard(moment);
  const open = () => oldest().then((from) => set({ from: Math.min(from + 1000, Date.now()), to: Date.now() }));
  const close = () => {
    set(null);
    show(null);
  };
  if (!range) return html`<button type="button" class="plain" onClick=${open}>History</button>`;
  return html`<div class="past" role="group" aria-label="Point-in-time view">
    <label>As of <b>${stamp(at || range.to)}</b>
      <input type="range" min=${range.from} max=${range.to} step="1000" value=${at || range.to} aria-valuetext=${`${span(range.to - (at || range.to))} ago`}
        onInput=${(e) => show(Number(e.target.value))} /></label>
    <button type="button" onClick=${close}>Back to live</button></div>`;
}

const done = { set: 'Written', delete: 'Deleted', expired: 'Expired', lock: 'Locked', unlock: 'Unlocked' };

// History lists the old values of a key, and lets the user compare one with the current value or
// restore it.
export function History({ name, entry, denied }) {
  const [chosen, choose] = useState(null);
  const [run, busy, error] = useWork();
  const index = entry?.ModifyIndex || 0;
  const { value: steps } = useRead(`/v1/kv/${escape(name)}?history&stale`, index);
  if (!steps?.[0]?.Op) return null;
  const step = steps.find((s) => s.Index === chosen);
  const restore = async () => {
    const text = [`The value from ${stamp(step.Time)} will be restored unless the key has been modified in the meantime.`, ...jsonWarning(fromBase64(entry?.Value), fromBase64(step.Value))];
    if (!await confirm({ title: `Restore ${name}?`, text, button: 'Restore' })) return;
    run(async () => {
      if (!await change('PUT', `/v1/kv/${escape(name)}?cas=${index}&flags=${step.Flags}`, fromBase64(step.Value))) throw new Error('The key was modified. Review its current value and try again.');
      choose(null);
    });
  };
  return html`<h2>History</h2><ul class="instances">${steps.map((s) => html`<li key=${s.Index}>
    <button type="button" class="step" aria-expanded=${s.Index === chosen} onClick=${() => choose(s.Index === chosen ? null : s.Index)}>
      ${done[s.Op] || s.Op} <${When} time=${s.Time} /><span class="quiet"> ${s.By && html`<${Author} of=${s.By} />`}</span></button>
    ${s === step && s.Purged && html`<p class="instance-detail quiet">This value was purged.</p>`}
    ${s === step && !s.Purged && s.Op !== 'delete' && s.Op !== 'expired' && html`<div class="instance-detail">
      <${Difference} before=${fromBase64(s.Value)} after=${fromBase64(entry?.Value)} />
      <button type="button" disabled=${busy || denied !== ''} onClick=${restore}>Restore this value</button><${Problem} error=${error} /></div>`}
  </li>`)}</ul>`;
}

function Difference({ before, after }) {
  const [a, b] = [asText(before), asText(after)];
  if (a === null || b === null) return html`<p class="quiet">Binary value: ${before.length} bytes in this version, ${after.length} in the current one.</p>`;
  if (a === b) return html`<p class="quiet">Identical to the current value.</p>`;
  return html`<${ChangedLines} before=${a} after=${b} />
    <p class="quiet">Lines marked - are from this version; lines marked + are current.</p>`;
}

const signs = { '-': 'then', '+': 'now' };

export const ChangedLines = ({ before, after }) => html`<pre class="value">${compare(before, after).map(([sign, line], i) => html`<span key=${i} class=${signs[sign] || 'both'}>${`${sign} ${line}\n`}</span>`)}</pre>`;
