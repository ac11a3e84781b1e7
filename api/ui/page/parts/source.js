// Text with line numbers and, for YAML and JSON, syntax highlighting.

import { html, useMemo } from './html.js';
import { tokenize } from './syntax.js';

const mostLines = 3000; // larger texts stay plain, so that the DOM stays small
const mostCharacters = 128 << 10;

// useLines returns an element for each line, or null if the text is too large. CSS adds the numbers, so they are not copied.
const useLines = (text) => useMemo(() => {
  const lines = text.length <= mostCharacters && text.split('\n');
  if (!lines || lines.length > mostLines) return null;
  return tokenize(lines).map((tokens, i) => html`<span class="line">${tokens.map(([kind, part]) => (kind ? html`<span class=${`is-${kind}`}>${part}</span>` : part))}${i < lines.length - 1 && '\n'}</span>`);
}, [text]);

export const Source = ({ text }) => html`<pre class="value" tabindex="0" aria-label="Value">${useLines(text) || text}</pre>`;

// SourceEditor is a text editor with syntax highlighting. It lays a transparent textarea over the
// highlighted text, and the highlighted text determines the size of both.
export function SourceEditor({ text, onInput, field }) {
  const lines = useLines(text);
  return html`<div class="source ${lines ? 'layered' : ''}"><div>
    ${lines && html`<pre aria-hidden="true">${lines}</pre>`}
    <textarea ref=${field} aria-label="Value" wrap="off" spellcheck=${false} value=${text} onInput=${(e) => onInput(e.target.value)}></textarea>
  </div></div>`;
}
