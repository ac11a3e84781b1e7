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

// subjectOf returns what an item of a list is about, such as a policy or the name of a service.
// Items with the same subject are versions of one another.
const subjectOf = (item) => item.ID ?? item.ServiceName ?? item.NodeName ?? JSON.stringify(item);

// mergeList takes the items of each subject from current if they differ from those in base, and
// otherwise from mine. An item that someone else has removed therefore stays removed, even if the
// user has edited it.
function mergeList(base = [], mine, current = []) {
  const versionIn = (items, subject) => JSON.stringify(items.filter((item) => subjectOf(item) === subject).map((item) => item.ID ?? item));
  const isTheirs = (item) => versionIn(base, subjectOf(item)) !== versionIn(current, subjectOf(item));
  return [...mine.filter((item) => !isTheirs(item)), ...current.filter(isTheirs)];
}

// merge applies the user's changes, which are the differences between base and mine, to current. If
// both sides have changed a field other than a list, the result has the user's version.
export function merge(base, mine, current) {
  const merged = { ...current };
  for (const [field, value] of Object.entries(mine)) {
    if (Array.isArray(value)) merged[field] = mergeList(base[field], value, current[field]);
    else if (value !== base[field]) merged[field] = value;
  }
  return merged;
}
