// Edits that meet a concurrent change: what differs, and how both changes are combined.

import { html } from './html.js';
import { compare } from './value.js';

const signs = { '-': 'then', '+': 'now' };

export const ChangedLines = ({ before, after }) => html`<pre class="value">${compare(before, after).map(([sign, line], i) => html`<span key=${i} class=${signs[sign] || 'both'}>${`${sign} ${line}\n`}</span>`)}</pre>`;

// Conflict shows what someone else has changed since an edit began. before and after describe the
// object as text. If onKeep is set, a button lets the user overwrite that change.
export const Conflict = ({ before, after, onKeep, children }) => html`<div class="problem conflict" role="alert"><p>${children}</p>
  ${before !== after && html`<${ChangedLines} before=${before} after=${after} />`}
  ${onKeep && html`<div class="buttons"><button type="button" onClick=${onKeep}>Keep my version</button></div>`}</div>`;

const identity = (item) => item.ID || JSON.stringify(item);

const without = (items, others) => items.filter((item) => !others.some((other) => identity(other) === identity(item)));

// merge applies the user's changes, which are the differences between base and mine, to current.
// For a list, the changes are the added and the removed items. An item that someone else has removed
// therefore stays removed.
export function merge(base, mine, current) {
  const merged = { ...current };
  for (const [field, value] of Object.entries(mine)) {
    if (Array.isArray(value)) {
      const kept = without(current[field] || [], without(base[field] || [], value));
      merged[field] = [...kept, ...without(without(value, base[field] || []), kept)];
    } else if (value !== base[field]) {
      merged[field] = value;
    }
  }
  return merged;
}
