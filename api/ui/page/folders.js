// A folder of the KV store, which is a prefix that ends with a slash.

import { report } from './parts/agent.js';
import { html } from './parts/html.js';
import { deleteEntries, keyPath, readFolder } from './parts/kv.js';
import { useRead } from './parts/live.js';
import { Cards, Problem, confirm } from './parts/parts.js';
import { useFiltered } from './parts/rights.js';
import { go, link } from './parts/route.js';
import { count } from './parts/words.js';

const shownLocks = 10;

// deleteFolder asks the user for confirmation, and then deletes the keys that it has counted.
export async function deleteFolder(name) {
  const { entries, hidden } = await readFolder(name);
  if (entries.length === 0) throw new Error('Nothing was deleted, because this folder has no keys that you may read.');
  const locks = entries.filter((e) => e.Session).map((e) => e.Key);
  const keys = count(entries.length, 'key');
  const text = [
    `${keys} will be deleted${entries[0].Key === name ? `, including the key ${name} itself` : ''}. Watchers will be notified.`,
    hidden && 'Any keys in the folder that you may not read are not counted, and stay.',
  ].filter(Boolean);
  const detail = locks.length > 0 && html`<p class="problem">This breaks ${count(locks.length, 'lock')}: ${locks.slice(0, shownLocks).join(', ')}${locks.length > shownLocks && ` and ${locks.length - shownLocks} more`}</p>`;
  if (!await confirm({ title: `Delete the folder ${name}?`, text, detail, button: `Delete ${keys}` })) return;
  await deleteEntries(entries);
  const left = await readFolder(name).then((folder) => folder.entries.length, () => 0);
  report(`Deleted ${keys} in ${name}.${left ? ` The folder still has ${count(left, 'key')} that the confirmation did not count.` : ''}`, left ? 'warning' : 'done');
  if (!left) go(link('keys'));
}

// FolderKeys lists the keys and folders directly below a folder. version changes with any key.
export function FolderKeys({ name, version }) {
  const answer = useRead(`${keyPath(name)}?keys&separator=/&stale`, version);
  const { value, error } = answer;
  const filtered = useFiltered(answer);
  const keys = (value || []).filter((key) => key !== name && key.startsWith(name));
  return html`<${Problem} error=${error} />
    <${Cards} title="Contents" most=${1000} cards=${keys.map((key) => html`<li key=${key} class="child"><a href=${link('keys', key)}>${key.slice(name.length)}</a></li>`)} />
    ${filtered && html`<p class="quiet">${keys.length > 0 ? 'Keys that you may not read are not listed.' : 'No keys in this folder are visible with your permissions.'}</p>`}
    ${filtered === false && keys.length === 0 && html`<p class="quiet">${value?.includes(name) ? 'This folder is empty.' : 'This folder does not exist.'}</p>`}`;
}
