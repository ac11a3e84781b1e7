// The KV tree and editor. All writes use check-and-set.

import { change, read } from './parts/agent.js';
import { ChangedLines, Conflict } from './parts/conflict.js';
import { DraftForm, useDraft, useDrafts } from './parts/drafts.js';
import { FolderKeys, deleteFolder } from './folders.js';
import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from './parts/html.js';
import { keyPath, replaceValue } from './parts/kv.js';
import { asOf, moment, useLive, useRead } from './parts/live.js';
import { History } from './past.js';
import { Facts, Head, Problem, Rows, Search, Split, confirm, matches, none, useWork } from './parts/parts.js';
import { useDenied } from './parts/rights.js';
import { go, link, urlFilter } from './parts/route.js';
import { Source, SourceEditor } from './parts/source.js';
import { asText, dump, fromBase64, jsonWarning, lineEnd, yamlWarning } from './parts/value.js';
import { bytes as size, count, span, useNow } from './parts/words.js';

const shownText = 64 << 10;
const shownBytes = 512;
const ttlPause = 5000; // milliseconds between reads of a key's remaining TTL

// parentsOf returns the parent prefixes of a key.
const parentsOf = (key) => [...key.replace(/\/$/, '').matchAll(/\//g)].map((m) => key.slice(0, m.index + 1));

// newDraft returns the ID of the draft for a new key or folder. Each folder has its own drafts.
const newDraft = (kind, below) => `new ${kind}/${below}`;

// useTree returns the rows of the key tree, including the contents of expanded folders. Any KV
// write advances the index of the blocking query on the root, which reloads the expanded folders
// too.
function useTree(opened) {
  const root = useLive('/v1/kv/?keys&separator=/');
  const version = useMemo(() => ({}), [opened, root.value]);
  const { value: folders = {} } = useRead(`folders at ${moment.at}`, version, async (signal) => ({
    value: Object.fromEntries(await Promise.all([...opened].map(async (prefix) => [prefix, (await read(asOf(`${keyPath(prefix)}?keys&separator=/&stale`), { signal })).value || []]))),
  }));
  const rows = [];
  const add = (names, level, prefix) => names.filter((n) => n !== prefix).forEach((key) => {
    const folder = key.endsWith('/');
    const open = folder && opened.has(key);
    rows.push({ key, level, folder, open, text: key.slice(prefix.length) });
    if (open) add(folders[key] || [], level + 1, key);
  });
  add(root.value || [], 1, '');
  return [rows, root];
}

export function Keys({ name, query, selector }) {
  const [search, find] = urlFilter();
  const isDraft = useDrafts();
  const [opened, open] = useState(new Set(parentsOf(name)));
  const [tree, root] = useTree(opened);
  useEffect(() => open((old) => new Set([...old, ...parentsOf(name)])), [name]);
  const searching = search.trim().length > 1;
  const all = useRead(searching && '/v1/kv/?keys&stale', root.value).value;
  const found = useMemo(() => searching && all !== undefined && (all || []).filter((key) => matches(search, key)).map((key) => ({ key, level: 1, text: key })), [all, search, searching]);
  const toggle = (row, on = !row.open) => {
    const next = new Set(opened);
    if (on) next.add(row.key);
    else next.delete(row.key);
    open(next);
  };
  const onKey = (event, row, move) => {
    if (!row || !['ArrowRight', 'ArrowLeft'].includes(event.key)) return;
    event.preventDefault();
    if (row.folder && row.open === (event.key === 'ArrowLeft')) toggle(row);
    else if (event.key === 'ArrowLeft') move(tree.findIndex((r) => r.key === parentsOf(row.key).at(-1)));
  };
  const rows = found || tree;
  const create = (what) => html`<a class="button" href=${link('keys', name.endsWith('/') ? name : parentsOf(name).at(-1) || '', { new: what })}>New ${what}</a>`;
  const list = html`${selector}
    <${Search} value=${search} onInput=${find} label="Search all keys" />
    <div class="bar"><span class="quiet">${found ? count(found.length, 'key') : ''}</span>${!moment.at && html`<span class="buttons">${create('folder')}${create('key')}</span>`}</div>
    <${Rows} tree rows=${rows} current=${name} label="Keys" href=${(r) => link('keys', r.key)} onKey=${onKey}
      attributes=${(r) => ({ 'aria-level': r.level, 'aria-expanded': r.folder ? String(r.open) : null, ...(r.folder && { onClick: () => toggle(r) }) })}
      draw=${(r) => html`<span class=${`name ${r.folder ? 'folder' : ''} ${r.open ? 'unfolded' : ''}`} style=${{ paddingLeft: `${(r.level - 1) * 16}px` }}>${r.text || '(empty)'}</span>${[`keys/${r.key}`, newDraft('key', r.key), newDraft('folder', r.key)].some(isDraft) && html`<b class="tally">unsaved</b>`}`} />
    ${root.value && !rows.length && html`<p class="empty">${found ? 'No matching keys.' : none('keys', root)}</p>`}
    <${Problem} error=${root.error} />`;
  const isNew = query.has('new') && !moment.at;
  const kind = query.get('new') === 'folder' ? 'folder' : 'key';
  return html`<${Split} open=${name || isNew} list=${list}>
    ${isNew ? html`<${NewKey} key=${newDraft(kind, name)} below=${name} kind=${kind} />`
    : name ? html`<${Key} key=${name} name=${name} version=${root.index} />` : html`<p class="empty">Select a key to see its value.</p>`}<//>`;
}

// useLifetime returns the remaining seconds of a key's TTL, which the change stream omits, together
// with the index and the flags from the same response.
function useLifetime(name, live) {
  const ttl = useRef();
  const now = useNow(ttlPause);
  const { value, headers } = useRead(live.value?.length > 0 && !moment.at && `${keyPath(name)}?stale`, `${live.index} ${ttl.current ? now : ''}`);
  ttl.current = headers?.get('X-Muster-Ttl');
  return { index: value?.[0].ModifyIndex, flags: value?.[0].Flags, ttl: ttl.current };
}

async function deleteKey({ Key: name, ModifyIndex, Session }) {
  const text = ['The key will be deleted unless it has been modified in the meantime. Watchers will be notified.', ...(Session ? ['The key is locked, and deleting it breaks the lock.'] : [])];
  if (!await confirm({ title: `Delete ${name}?`, text, button: 'Delete' })) return;
  if (!await change('DELETE', `${keyPath(name)}?cas=${ModifyIndex}`)) throw new Error('Not deleted: the key was modified. Review its current value and try again.');
}

// Key shows a key or a folder. A folder can have a value of its own. version changes with any key.
function Key({ name, version }) {
  const live = useLive(keyPath(name));
  const lifetime = useLifetime(name, live);
  const denied = useDenied('key', name);
  const hasDraft = useDrafts()(`keys/${name}`);
  const [editing, edit] = useState(hasDraft);
  const [run, busy, error] = useWork();
  const entry = live.value?.[0];
  const known = live.value !== undefined;
  const folder = name.endsWith('/');
  const unreadable = folder && !editing && live.error?.status === 403; // a token may read keys in a folder, but not the folder's own key
  const head = (more) => html`<${Head} view="keys" kind=${folder ? 'Folder' : 'Key'} name=${name}>${more}<//><${Problem} error=${error} /><${Problem} error=${!unreadable && live.error} />`;
  if (editing && !moment.at && (known || hasDraft)) return html`${head()}<${Editor} name=${name} entry=${entry} known=${known} lifetime=${lifetime} onEnd=${() => edit(false)} />`;
  const contents = folder && html`<${FolderKeys} name=${name} version=${version} />`;
  if (!known) return html`${head()}${contents}`;
  const history = !moment.at && html`<${History} name=${name} entry=${entry} denied=${denied} />`;
  if (!entry && !folder) return html`${head(html`<p class="quiet">This key does not exist.</p>`)}${history}`;
  const value = fromBase64(entry?.Value);
  const text = asText(value);
  const hasValue = !folder || value.length > 0;
  const fixed = moment.at ? 'Historical values are read-only.' : denied;
  const why = fixed || (text === null ? 'Binary values cannot be edited here.' : lineEnd(text) === null ? 'This value cannot be edited here, because the editor would not preserve its line endings.' : '');
  return html`${head(html`<div class="buttons">
      ${entry && html`<button type="button" disabled=${why !== ''} onClick=${() => edit(true)}>${folder ? 'Edit value' : 'Edit'}</button>`}
      ${hasValue && html`<${Download} name=${name} value=${value} />`}
      ${folder && !moment.at && html`<a class="button" href=${link('keys', name, { new: 'key' })}>New key</a>`}
      <button type="button" disabled=${fixed !== ''} aria-disabled=${Boolean(busy)} onClick=${() => busy || run(() => (folder ? deleteFolder(name) : deleteKey(entry)))}>${folder ? 'Delete folder' : 'Delete'}</button>
    </div>${why && html`<p class="quiet">${why}</p>`}`)}
    ${hasValue && html`<${Value} bytes=${value} text=${text} />`}
    ${contents}
    ${entry && html`<${Facts} of=${[['Size', hasValue && size(value.length)], ['Flags', entry.Flags !== 0 && entry.Flags], ['Modify index', entry.ModifyIndex], ['Create index', entry.CreateIndex],
    ['Locked by', entry.Session && html`<a href=${link('sessions', entry.Session)}>${entry.Session}</a>`],
    ['TTL', lifetime.ttl && `${lifetime.ttl} s remaining`]]} />`}
    ${history}`;
}

// Value renders a value as text or as a hex dump.
export function Value({ bytes, text }) {
  const [whole, all] = useState(false);
  if (bytes.length === 0) return html`<p class="quiet">The value is empty.</p>`;
  const cut = !whole && bytes.length > (text === null ? shownBytes : shownText);
  const shown = text === null ? dump(whole ? bytes : bytes.subarray(0, shownBytes)) : whole ? text : text.slice(0, shownText);
  return html`${text === null ? html`<pre class="value" tabindex="0" aria-label="Value">${shown}</pre>` : html`<${Source} text=${shown} />`}
    ${cut && html`<p class="quiet">Truncated; the full value is ${size(bytes.length)}. <button type="button" onClick=${() => all(true)}>Show all</button></p>`}`;
}

// StoredValue renders a read-only value from the API.
export function StoredValue({ name, base64 }) {
  const value = fromBase64(base64);
  return html`<${Value} bytes=${value} text=${asText(value)} />${value.length > 0 && html`<div class="buttons"><${Download} name=${name} value=${value} /></div>`}`;
}

function Download({ name, value }) {
  const save = () => {
    const address = URL.createObjectURL(new Blob([value]));
    const a = document.createElement('a');
    a.href = address;
    a.download = name.split('/').at(-1) || 'value';
    a.click();
    setTimeout(() => URL.revokeObjectURL(address), 10_000);
  };
  return html`<button type="button" onClick=${save}>Download</button>`;
}

// Editor saves a value only if the key has not changed since editing began. known is false while
// the key cannot be read, in which case the editor still shows the user's draft.
function Editor({ name, entry, known, lifetime, onEnd }) {
  const field = useRef();
  const index = entry?.ModifyIndex || 0;
  const seen = { index, base: describe(entry), flags: entry?.Flags };
  const [draft, write, handle] = useDraft(`keys/${name}`, { ...seen, former: { flags: entry?.Flags }, ...textOf(entry) });
  const { former } = draft;
  useEffect(() => {
    const page = field.current.closest('.detail');
    field.current.focus();
    return () => queueMicrotask(() => document.activeElement === document.body && page.querySelector('h1')?.focus());
  }, []);
  useLayoutEffect(() => { // the draft needs the flags and the TTL if the key is deleted
    if (lifetime.index && lifetime.index !== former.index) write({ former: lifetime }, { quiet: true });
  }, [lifetime.index]);
  const changed = known && !handle.busy && index !== draft.index;
  const save = async () => {
    const bytes = new TextEncoder().encode(draft.text.replaceAll('\n', draft.end));
    const [json, yaml] = [jsonWarning, yamlWarning].map((warning) => warning(fromBase64(entry?.Value), bytes));
    const detail = html`<${ChangedLines} before=${textOf(entry).text} after=${draft.text} />`;
    const text = [...json, ...yaml];
    if (text.length > 0 && !await confirm({ title: `Save invalid ${json.length > 0 ? 'JSON' : 'YAML'}?`, text, detail, button: 'Save anyway' })) return false;
    if (!await replaceValue(name, draft.index, bytes, { former })) throw new Error('Not saved: the key was modified while you were editing it.');
    return true;
  };
  const kept = [former.flags && `the flags ${former.flags}`, former.ttl && `a TTL of ${span(former.ttl * 1000)}`].filter(Boolean).join(' and ');
  return html`<${DraftForm} handle=${handle} what=${`the key “${name}”`} save=${save} onEnd=${onEnd} blocked=${changed}>
    ${changed && html`<${Conflict} before=${draft.base} after=${entry ? seen.base : draft.base} onKeep=${() => write(seen)}>
      This key was ${entry ? 'modified' : 'deleted'} while you were editing it.
      ${entry && draft.index !== 0 && entry.Flags !== draft.flags && ` Its flags changed from ${draft.flags} to ${entry.Flags}, and saving keeps the new flags.`}<//>`}
    <${SourceEditor} field=${field} text=${draft.text} onInput=${(text) => write({ text })} />
    ${entry && lifetime.ttl && html`<p class="quiet">This key has a TTL. Saving keeps the time at which the key expires.</p>`}
    ${known && !entry && html`<p class="quiet">Saving creates the key again${kept && `, with ${kept}`}.</p>`}
  <//>`;
}

// textOf normalizes a value's line endings for a textarea, and records the original ending.
function textOf(entry) {
  const text = asText(fromBase64(entry?.Value)) || '';
  return { text: text.replaceAll('\r\n', '\n'), end: lineEnd(text) };
}

// describe returns a key's value as text for a comparison.
const describe = (entry) => (asText(fromBase64(entry?.Value)) === null ? '(binary value)' : textOf(entry).text);

// NewKey creates a key, or a folder, which is an empty key whose name ends with a slash.
function NewKey({ below, kind }) {
  const [{ key, value }, write, handle] = useDraft(newDraft(kind, below), { key: below, value: '' });
  const name = kind === 'folder' && !key.endsWith('/') ? `${key}/` : key;
  const save = async () => {
    if (!await change('PUT', `${keyPath(name)}?cas=0`, new TextEncoder().encode(value))) throw new Error(`The ${kind} ${name} already exists.`);
    return name;
  };
  return html`<header class="head"><a class="back" href=${link('keys')}>All keys</a><h1>New ${kind}</h1></header>
    <${DraftForm} handle=${handle} what=${`the ${kind} “${name}”`} button="Create" save=${save} onEnd=${(created) => go(link('keys', created || below))}>
      <label>Name <input required value=${key} spellcheck=${false} autocapitalize="off" onInput=${(e) => write({ key: e.target.value })} /></label>
      ${kind === 'key' && html`<${SourceEditor} text=${value} onInput=${(text) => write({ value: text })} />`}
    <//>`;
}
