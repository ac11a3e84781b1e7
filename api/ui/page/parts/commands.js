// Text that the user may want to copy, such as a command that the agent suggests.

import { html, useEffect, useRef, useState } from './html.js';

// Copyable shows a text with a button that copies it.
export function Copyable({ text }) {
  const code = useRef();
  const [copied, set] = useState(false);
  useEffect(() => {
    if (!copied) return undefined;
    const timer = setTimeout(() => set(false), 2000);
    return () => clearTimeout(timer);
  }, [copied]);
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text);
      set(true);
    } catch {
      // Over plain HTTP, browsers provide navigator.clipboard only to pages from localhost. If the
      // older command fails too, the text stays selected, so that the user can copy it.
      window.getSelection().selectAllChildren(code.current);
      set(document.execCommand('copy'));
    }
  };
  return html`<code ref=${code}>${text}</code> <button type="button" class="copy" aria-live="polite" onClick=${copy}>${copied ? 'Copied' : 'Copy'}<span class="unseen"> ${text}</span></button>`;
}

export const Command = ({ text }) => html`<div class="command"><${Copyable} text=${text} /></div>`;

// command matches a Muster command whose arguments are quoted as in package shell. The sentence
// around a command contains names that users have chosen, so the pattern accepts no unquoted
// character that a shell would interpret. It also ends at a colon that is followed by a space.
const command = String.raw`(?:sudo )?muster(?: (?:[\p{L}\p{Nd}_./=,@%+-]|:(?! )|'[^']*'|\\')+)+`;
const finalCommand = new RegExp(`: (${command})$`, 'u');
const quotedCommand = new RegExp(`"(${command})"`, 'u');

// noteCommand matches the command that a note suggests, which is the last text in double quotes.
const noteCommand = new RegExp(`"(?=(?:sudo )?muster (?:dns|doctor|maint -disable|traffic show|undrain|why))(${command})"(?=[^"]*$)`, 'u');

const withCopyable = (text, pattern) => text.split(pattern).map((part, i) => (i % 2 ? html`<${Copyable} text=${part} />` : part));

// Note renders a description that can quote check output, reasons and names. Those can contain
// anything that looks like a command, so Note offers only the few commands that the agent suggests there.
export const Note = ({ text }) => html`<p class="advice">${withCopyable(text, noteCommand)}</p>`;

export const endsWithCommand = (text) => finalCommand.test(text);

// Advice renders the agent's advice. A command that follows a colon and ends the text becomes a
// code block, and a command in double quotes stays in its sentence. end is added to a text that does
// not end with a command. The children precede the text.
export function Advice({ text = '', end, children }) {
  const [sentences, last] = text.split(finalCommand);
  return html`<p class="advice">${children}${withCopyable(sentences, quotedCommand)}${last ? ':' : end}</p>${last && html`<${Command} text=${last} />`}`;
}
