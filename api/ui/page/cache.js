// Notices that the connected agent answers discovery queries from stale cache entries, or keeps
// serving ("holds") instances that the servers have lost.

import { html } from './parts/html.js';
import { usePolled } from './parts/live.js';
import { When, count, short, span } from './parts/words.js';

const mostNames = 5;

function Held({ held }) {
  const names = held.slice(0, mostNames).map((i) => short(i.Service ? `${i.ServiceID} on ${i.Node}` : `node ${i.Node}`, 80)).join(', ');
  const [first] = held.map((i) => i.Until).sort();
  return html`<p class="notice outage"><b>The servers have lost data.</b> This agent holds ${names}${held.length > mostNames && ` and ${held.length - mostNames} more`} in its answers;
    ${' '}the views below show only the catalog. Register them again, or restore a snapshot, before the first hold ends <${When} time=${first} />.
    ${' '}After a restore, replace any token that the snapshot lacks.</p>`;
}

export function CacheNotices() {
  const { value: cache, error } = usePolled('/v1/agent/discovery-cache', 10_000);
  if (!cache || error) return null;
  return html`${cache.Held.length > 0 && html`<${Held} held=${cache.Held} />`}
    ${cache.Stale > 0 && html`<p class="notice outage"><b>Discovery answers are stale.</b> This agent serves ${count(cache.Stale, 'cached result')} that it cannot refresh, up to ${span(cache.AgeSeconds * 1000)} old.</p>`}`;
}
