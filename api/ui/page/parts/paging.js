// Live lists from endpoints that return pages.

import { html, useState } from './html.js';
import { useLive } from './live.js';

// usePages returns the current page as useLive does, and the buttons that change the page.
export function usePages(path, size) {
  const [state, set] = useState({});
  const cursors = state.path === path ? state.cursors : [];
  const page = useLive(`${path}${path.includes('?') ? '&' : '?'}limit=${size}&after=${cursors.at(-1) || ''}`);
  const next = page.value?.Next;
  return [page, (next || cursors.length > 0) && html`<div class="buttons pages">
    <button type="button" disabled=${cursors.length === 0} onClick=${() => set({ path, cursors: cursors.slice(0, -1) })}>Previous</button>
    <span class="quiet">Page ${cursors.length + 1}</span>
    <button type="button" disabled=${!next} onClick=${() => set({ path, cursors: [...cursors, next] })}>Next</button>
  </div>`];
}

// Table renders rows of cells. The first cell of each row must be unique.
export const Table = ({ label, columns, rows }) => (rows.length === 0 ? html`<p class="quiet">None.</p>` : html`<div class="wide" tabindex="0"><table aria-label=${label}>
  <thead><tr>${columns.map((c) => html`<th key=${c} scope="col">${c}</th>`)}</tr></thead>
  <tbody>${rows.map(([id, ...cells]) => html`<tr key=${id}><th scope="row"><code>${id}</code></th>${cells.map((cell) => html`<td>${cell}</td>`)}</tr>`)}</tbody>
</table></div>`);
