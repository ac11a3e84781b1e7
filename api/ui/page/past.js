// The point-in-time selector and the key history.

import { read, readFirst } from './parts/agent.js';
import { ChangedLines } from './parts/conflict.js';
import { html, useEffect, useRef, useState } from './parts/html.js';
import { keyPath, replaceValue } from './parts/kv.js';
import { moment, purgeCheck, refusalOf, show, useHeard, useRead } from './parts/live.js';
import { Problem, confirm, useWork } from './parts/parts.js';
import { asText, fromBase64, jsonWarning } from './parts/value.js';
import { When, stamp, useNow } from './parts/words.js';
import { Author } from './parts/authors.js';

const dragPause = 150; // milliseconds for which the slider must rest; browsers limit changes of the URL

const hour = 3_600_000;
const limitTimeout = 3_000;

// limitBeyond requests an impossible time, and returns the limit that the servers' refusal names. It
// returns undefined after any other response.
const limitBeyond = async (time) => refusalOf(await read(`/v1/catalog/nodes?stale&at=${time}`, { signal: AbortSignal.timeout(limitTimeout) }).catch((error) => error))?.limit;

// latest returns the current time on the servers' clock. The browser's clock may be wrong, and is
// only the fallback.
const latest = async () => await limitBeyond('9999-01-01T00:00:00Z') || Date.now();

// historyRange returns the times for which the servers have history. It leaves a second of margin at
// the beginning, because the servers keep discarding their oldest history.
async function historyRange() {
  const [oldest, to] = await Promise.all([limitBeyond('1970-01-01T00:00:01Z'), latest()]);
  return { from: oldest ? Math.min(oldest + 1000, to) : to - hour, to };
}

const BackToLive = () => html`<button type="button" onClick=${() => show(null)}>Back to live</button>`;

// NoHistory takes the place of a view that could only show live data under a past time.
export const NoHistory = ({ what }) => html`<div class="page"><header class="head"><h1>${what} has no history</h1>
  <p class="quiet">The servers keep the history of services, nodes and KV keys only.</p><div class="buttons"><${BackToLive} /></div></header></div>`;

// OutOfHistory takes the place of a view if the servers have refused the selected time.
export const OutOfHistory = ({ refusal: { at, future, limit } }) => html`<div class="page"><header class="head"><h1>No history for ${stamp(at)}</h1>
  <p class="quiet">${future ? `That time is in the future. The servers' clock showed ${stamp(limit)}.` : `That time is too long ago. The servers' history begins at ${stamp(limit)}.`}</p>
  <div class="buttons"><button type="button" onClick=${async () => show((await historyRange())[future ? 'to' : 'from'])}>Show the ${future ? 'latest' : 'earliest'} time</button><${BackToLive} /></div></header></div>`;

// Past selects a point in time. It begins with the current time, which freezes the page.
export function Past() {
  const { at, refusal } = useHeard(moment);
  return at ? html`<${TimeSelector} at=${at} refused=${Boolean(refusal)} />` : html`<button type="button" class="plain" onClick=${async () => show(await latest())}>History</button>`;
}

function TimeSelector({ at, refused }) {
  const [range, setRange] = useState(null);
  const [typed, type] = useState(null);
  const [dragged, drag] = useState(null);
  const field = useRef();
  useEffect(() => {
    historyRange().then(setRange);
  }, [refused]);
  useEffect(() => {
    if (!dragged) return undefined;
    const timer = setTimeout(() => {
      show(dragged);
      drag(null);
    }, dragPause);
    return () => clearTimeout(timer);
  }, [dragged]);
  const submit = (event) => {
    event.preventDefault();
    const text = field.current.value.trim();
    const time = /^\d{4}-\d\d-\d\d[ T]\d\d:\d\d/.test(text) && Date.parse(text.replace(' ', 'T'));
    if (time > 0) {
      show(time);
      type(null);
    } else {
      field.current.setCustomValidity(`Enter a time in the past, such as ${stamp(at)}.`);
      field.current.reportValidity();
    }
  };
  const enter = (text) => { // null restores the selected time, so that the field never names a time that is not shown
    field.current?.setCustomValidity('');
    type(text);
  };
  return html`<form class="past" aria-label="Point-in-time view" onSubmit=${submit}>
    <label>As of <input name="at" ref=${field} spellcheck=${false} autocomplete="off" enterkeyhint="go" title="Type a local time, and press Enter" value=${typed ?? stamp(at)}
      onInput=${(e) => enter(e.target.value)} onBlur=${() => enter(null)} /></label>
    ${range && html`<input type="range" aria-label="Point in time" min=${refused ? range.from : Math.min(range.from, at)} max=${refused ? range.to : Math.max(range.to, at)} step="any" value=${dragged || at}
      aria-valuetext=${stamp(at)} onInput=${(e) => drag(Math.round(e.target.value))} />`}
    <${BackToLive} /></form>`;
}

const done = { set: 'Written', delete: 'Deleted', expired: 'Expired', lock: 'Locked', unlock: 'Unlocked' };

// History lists the old values of a key, and lets the user compare one with the current value or
// restore it.
export function History({ name, entry, denied }) {
  const [chosen, choose] = useState(null);
  const [run, busy, error] = useWork();
  const index = entry?.ModifyIndex || 0;
  const path = `${keyPath(name)}?history&stale`;
  const now = useNow(purgeCheck);
  const { value: steps } = useRead(path, `${index} ${chosen} ${chosen && now}`);
  if (!steps?.[0]?.Op) return null;
  const step = steps.find((s) => s.Index === chosen);
  const otherFlags = entry && step && step.Flags !== entry.Flags;
  const restore = async () => {
    const text = [`The value from ${stamp(step.Time)} will be restored unless the key has been modified in the meantime.`,
      otherFlags && `The flags change from ${entry.Flags} to ${step.Flags}.`, !entry && 'The key gets no TTL, because the history does not record TTLs.',
      ...jsonWarning(fromBase64(entry?.Value), fromBase64(step.Value))].filter(Boolean);
    if (!await confirm({ title: `Restore ${name}?`, text, button: 'Restore' })) return;
    run(async () => {
      if ((await readFirst(path)).value?.find((s) => s.Index === step.Index)?.Purged) throw new Error('Not restored: the value was purged.');
      if (!await replaceValue(name, index, fromBase64(step.Value), { flags: step.Flags })) throw new Error('The key was modified. Review its current value and try again.');
      choose(null);
    });
  };
  return html`<h2>History</h2><${Problem} error=${error} /><ul class="instances">${steps.map((s) => html`<li key=${s.Index}>
    <button type="button" class="step" aria-expanded=${s.Index === chosen} onClick=${() => choose(s.Index === chosen ? null : s.Index)}>
      ${done[s.Op] || s.Op} <${When} time=${s.Time} /><span class="quiet"> ${s.By && html`<${Author} of=${s.By} />`}</span></button>
    ${s === step && s.Purged && html`<p class="instance-detail quiet">This value was purged.</p>`}
    ${s === step && !s.Purged && s.Op !== 'delete' && s.Op !== 'expired' && html`<div class="instance-detail">
      <${Difference} before=${fromBase64(s.Value)} after=${fromBase64(entry?.Value)} same=${!entry ? 'This value is empty, and the key does not exist now.' : otherFlags ? 'The value is the same, but the flags differ.' : 'Identical to the current value.'} />
      ${otherFlags && html`<p class="quiet">The flags are ${s.Flags} in this version, and ${entry.Flags} now.</p>`}
      <button type="button" disabled=${busy || denied !== ''} onClick=${restore}>Restore this value</button></div>`}
  </li>`)}</ul>`;
}

// Difference compares two values. same is the text to show if they are equal.
function Difference({ before, after, same }) {
  const [a, b] = [asText(before), asText(after)];
  if (a === null || b === null) return html`<p class="quiet">Binary value: ${before.length} bytes in this version, ${after.length} in the current one.</p>`;
  if (a === b) return html`<p class="quiet">${same}</p>`;
  return html`<${ChangedLines} before=${a} after=${b} />
    <p class="quiet">Lines marked - are from this version; lines marked + are current.</p>`;
}
