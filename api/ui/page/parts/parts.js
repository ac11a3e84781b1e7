// Components shared by all views.

import { connection, dismiss, isLoggedOut, report, results } from './agent.js';
import { html, useEffect, useLayoutEffect, useRef, useState } from './html.js';
import { useHeard } from './live.js';
import { go, link, loginLink, urlFilter } from './route.js';
import { serviceLabel } from './words.js';

const shapes = {
  passing: 'M8 1a7 7 0 1 0 0 14A7 7 0 0 0 8 1m3.6 4.9-4.3 4.9-2.7-2.5',
  warning: 'M8 1.5 15 14H1zM8 6v4M8 11.6v.6',
  critical: 'M5 1h6l4 4v6l-4 4H5l-4-4V5zM5.5 5.5l5 5M10.5 5.5l-5 5',
  unknown: 'M8 1a7 7 0 1 0 0 14A7 7 0 0 0 8 1M6 6.3a2 2 0 1 1 2 2v.9M8 11.4v.4',
  none: 'M4 8h8',
};

// Status shows a status as a colored icon and a name. With quiet, only screen readers get the name.
export function Status({ is, quiet }) {
  const known = shapes[is] ? is : 'none';
  return html`<span class="status ${known}"><svg viewBox="0 0 16 16" aria-hidden="true"><path d=${shapes[known]} /></svg><span class=${quiet ? 'unseen' : ''}>${is}</span></span>`;
}

// Problem renders an error message.
export const Problem = ({ error }) => error && html`<p class="problem" role="alert">${error.message}</p>`;

// none returns the message for an empty list, which depends on ACL filtering.
export const none = (what, { hidden }) => (isLoggedOut() ? loggedOut(`No ${what} are visible`) : hidden ? `No ${what} are visible with your permissions.` : `No ${what} yet.`);

// missing returns the message for an object that the agent did not return. ACLs may have hidden it.
export const missing = (what, message) => (isLoggedOut() ? loggedOut(`This ${what} is not visible`) : connection.denies ? `This ${what} does not exist, or your token may not read it.` : message);

const loggedOut = (effect) => html`${effect}, because you are not logged in. <a href=${loginLink()}>Log in</a>`;

const rowHeight = window.matchMedia('(pointer: coarse)').matches ? 44 : 34; // taller on touch screens

// useScrollToResult scrolls a list to its first row when the user searches. It scrolls to the
// selected row when that row changes, or when the search ends. The row can arrive later than its
// link, and has the position -1 until then. Other updates of the list leave it where it is.
function useScrollToResult(box, current, position, height) {
  const search = `${urlFilter()[0]}${urlFilter('health')[0]}`;
  const last = useRef({ search });
  useLayoutEffect(() => {
    const [list, was] = [box.current, last.current];
    if (search !== was.search) list.scrollTop = 0;
    const due = current !== was.current || (search !== was.search ? search === '' : was.due);
    const ready = due && position >= 0 && list.clientHeight > 0;
    const top = position * height;
    if (ready && (top + height <= list.scrollTop || top >= list.scrollTop + list.clientHeight)) list.scrollTop = top - (list.clientHeight - height) / 2;
    last.current = { search, current, due: due && !ready };
  });
}

// Rows is a virtualized list with keyboard navigation. Each row needs a key.
export function Rows({ rows, height = rowHeight, href, current, draw, label, attributes, onKey, tree }) {
  const box = useRef();
  const [seen, see] = useState({ top: 0, size: 1200 });
  const [active, activate] = useState(null);
  const moved = useRef(false);
  useEffect(() => {
    const observer = new ResizeObserver(() => box.current && see({ top: box.current.scrollTop, size: box.current.clientHeight }));
    observer.observe(box.current);
    return () => observer.disconnect();
  }, []);
  useEffect(() => activate(null), [current]);
  useScrollToResult(box, current, current ? rows.findIndex((row) => row.key === current) : -1, height);
  const wanted = active ?? current;
  const at = Math.max(0, rows.findIndex((row) => row.key === wanted));
  useLayoutEffect(() => {
    if (!moved.current) return;
    moved.current = false;
    box.current.querySelector('a[tabindex="0"]')?.focus({ preventScroll: true });
  });
  const move = (to) => {
    const next = Math.min(rows.length - 1, Math.max(0, to));
    if (!rows[next]) return;
    const { scrollTop, clientHeight } = box.current;
    if (next * height < scrollTop) box.current.scrollTop = next * height;
    if ((next + 1) * height > scrollTop + clientHeight) box.current.scrollTop = (next + 1) * height - clientHeight;
    moved.current = true;
    activate(rows[next].key);
  };
  const keydown = (event) => {
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    const page = Math.max(1, Math.floor(seen.size / height) - 1);
    const steps = { ArrowDown: at + 1, ArrowUp: at - 1, PageDown: at + page, PageUp: at - page, Home: 0, End: rows.length - 1 };
    if (event.key in steps) {
      event.preventDefault();
      move(steps[event.key]);
    } else {
      onKey?.(event, rows[at], move);
    }
  };
  const first = Math.max(0, Math.floor(seen.top / height) - 6);
  const last = Math.min(rows.length, Math.ceil((seen.top + seen.size) / height) + 6);
  const drawn = [];
  for (let i = first; i < last; i += 1) drawn.push(i);
  if (rows.length > 0 && (at < first || at >= last)) drawn.push(at); // always render the active row, which may have the focus
  return html`<div class="rows" ref=${box} onScroll=${(e) => see({ top: e.target.scrollTop, size: e.target.clientHeight })} onKeyDown=${keydown}>
    <ul role=${tree ? 'tree' : null} aria-label=${label} style=${{ height: `${rows.length * height}px` }}>
      ${drawn.map((i) => html`<li key=${rows[i].key} role=${tree ? 'none' : null} style=${{ top: `${i * height}px`, height: `${height}px` }} aria-setsize=${tree ? null : rows.length} aria-posinset=${tree ? null : i + 1}>
        <a role=${tree ? 'treeitem' : null} href=${href(rows[i])} tabindex=${i === at ? 0 : -1} aria-current=${rows[i].key === current ? 'true' : null} aria-selected=${tree ? String(rows[i].key === current) : null} ...${attributes?.(rows[i])}>${draw(rows[i])}</a>
      </li>`)}
    </ul>
  </div>`;
}

// Search is a list's filter field. The "/" key focuses it.
export function Search({ value, onInput, label }) {
  const enter = (event) => {
    if (event.key === 'Escape' && value) {
      event.stopPropagation();
      onInput('');
    }
    if (event.key === 'ArrowDown') {
      event.preventDefault();
      event.target.closest('.list')?.querySelector('.rows a[tabindex="0"]')?.focus();
    }
  };
  return html`<input type="search" class="search" value=${value} placeholder=${label} aria-label=${label} aria-keyshortcuts="/"
    spellcheck=${false} autocomplete="off" autocapitalize="off" onInput=${(e) => onInput(e.target.value)} onKeyDown=${enter} />`;
}

// byName compares names in natural sort order.
export const byName = new Intl.Collator(undefined, { numeric: true }).compare;

// matches reports whether a text has all words of a search, without regard to case.
export const matches = (search, ...texts) => {
  const all = texts.join('\n').toLowerCase();
  return search.toLowerCase().split(/\s+/).every((word) => all.includes(word));
};

// Choice is a row of buttons of which one is chosen.
export const Choice = ({ label, options, value, onChange, children }) => html`<div class="choice" role="group" aria-label=${label}>
  ${options.map(([id, text, number]) => html`<button key=${id} type="button" aria-pressed=${id === value} onClick=${() => onChange(id)}>${text}${Number.isInteger(number) && ` ${number}`}</button>`)}
  ${children}
</div>`;

// Split shows a list beside a detail pane, or one of the two on a narrow screen.
export const Split = ({ open, list, children }) => html`<div class="split ${open ? 'open' : ''}"><section class="list">${list}</section><section class="detail">${children}</section></div>`;

const narrow = window.matchMedia('(max-width: 760px)'); // as in style.css

// useNarrow reports whether Split shows only one pane.
export function useNarrow() {
  const [is, set] = useState(narrow.matches);
  useEffect(() => {
    const listener = () => set(narrow.matches);
    narrow.addEventListener('change', listener);
    return () => narrow.removeEventListener('change', listener);
  }, []);
  return is;
}

// Head renders the detail pane's title, and takes the focus after keyboard navigation.
export function Head({ view, query, name, kind, children }) {
  const title = useRef();
  useEffect(() => {
    if (document.activeElement?.matches('.rows a, body')) title.current.focus({ preventScroll: true });
    title.current.closest('.detail').scrollTop = 0;
  }, [name]);
  return html`<header class="head">
    <a class="back" href=${link(view, '', query)}>All ${view.split('/').at(-1).replace('-', ' ')}</a>
    <h1 ref=${title} tabindex="-1"><span class="unseen">${kind} </span>${name}</h1>
    ${children}
  </header>`;
}

// Facts renders a list of [name, value] pairs. It omits pairs without a value.
export const Facts = ({ of }) => html`<dl class="facts">
  ${of.filter(([, value]) => value !== undefined && value !== null && value !== '' && value !== false).map(([name, value]) => html`<div key=${name}><dt>${name}</dt><dd>${value}</dd></div>`)}
</dl>`;

// codes renders a string or a list of strings as code, or returns false if there is none.
export const codes = (of) => of?.length > 0 && [of].flat().map((text) => html`<code>${text}</code> `);

// pairs renders the entries of a map, or returns false if there are none.
export const pairs = (of) => codes(Object.entries(of || {}).map(([key, value]) => `${key}=${value}`));

const mostLinks = 6;

// Links renders the first few names as links into a view, followed by the number of remaining
// names. after, if given, returns the content to show after the name at an index.
export const Links = ({ view, names, total = names.length, after }) => html`${names.slice(0, mostLinks).map((name, i) => html`${i > 0 && ' '}<span class="unbroken"><a href=${link(view, name)}>${view === 'services' ? serviceLabel(name) : name}</a>${after && html` ${after(i)}`}${i + 1 < Math.min(mostLinks, names.length) && ','}</span>`)}
  ${total > mostLinks && ` and ${(total - mostLinks).toLocaleString('en')} more`}`;

export const mostCards = 100;

// Cards renders the first items of a list, and counts the rest.
export const Cards = ({ title, cards, most = mostCards }) => cards.length > 0 && html`${title && html`<h2>${title}</h2>`}
  <ul class="cards" aria-label=${title}>${cards.slice(0, most)}</ul>
  ${cards.length > most && html`<p class="quiet">and ${(cards.length - most).toLocaleString('en')} more</p>`}`;

let show;

// confirm opens a confirmation dialog and resolves to the user's choice.
export const confirm = (question) => new Promise((answer) => show({ ...question, answer }));

// Question renders the dialog for confirm.
export function Question() {
  const [question, set] = useState(null);
  const [reason, write] = useState('');
  const dialog = useRef();
  show = (next) => {
    write('');
    set(next);
  };
  useEffect(() => {
    if (question) dialog.current.showModal();
  }, [question]);
  if (!question) return null;
  const close = (answer) => {
    dialog.current.close(); // gives the focus back
    set(null);
    question.answer(answer);
  };
  return html`<dialog ref=${dialog} aria-labelledby="question" onCancel=${(e) => { e.preventDefault(); close(false); }}>
    <form onSubmit=${(e) => { e.preventDefault(); close(question.reason ? { reason } : true); }}>
      <h2 id="question">${question.title}</h2>
      ${question.text.map((line) => html`<p key=${line}>${line}</p>`)}
      ${question.detail}
      ${question.reason && html`<label>Reason (visible to other users) <input value=${reason} onInput=${(e) => write(e.target.value)} /></label>`}
      <div class="buttons"><button type="button" onClick=${() => close(false)}>Cancel</button><button class="primary">${question.button}</button></div>
    </form>
  </dialog>`;
}

// Results shows the outcomes of writes that were passed to report.
export const Results = () => useHeard(results).list.map((r) => html`<div key=${r.text} class="notice outcome outcome-${r.level}" role=${r.level === 'done' ? 'status' : 'alert'}>
  <span>${r.text}</span><button type="button" onClick=${() => dismiss(r)}>Dismiss</button></div>`);

// Action is a button that runs an async action, and shows the action's error. It stays enabled while
// the action runs, so that the focus can return to it from a confirmation dialog.
export function Action({ action, children, ...attributes }) {
  const [run, busy, error] = useWork();
  return html`<button type="button" ...${attributes} aria-disabled=${Boolean(busy)} onClick=${() => busy || run(action)}>${children}</button><${Problem} error=${error} />`;
}

// useWork returns a function that runs an async action, whether one is running, and its error. If
// the component is gone when the action fails, the shell shows the error instead.
export function useWork() {
  const [state, set] = useState({});
  const gone = useRef(false);
  useLayoutEffect(() => () => { gone.current = true; }, []);
  const run = async (work) => {
    set({ busy: true });
    try {
      await work();
      set({});
    } catch (error) {
      if (gone.current) report(`Your last action failed: ${error.message}`, 'error');
      else set({ error });
    }
  };
  return [run, state.busy, state.error];
}

// keys handles the global keyboard shortcuts.
export function keys(event) {
  if (event.defaultPrevented || event.altKey || event.ctrlKey || event.metaKey || document.querySelector('dialog[open]')) return;
  const typing = event.target.matches?.('input, textarea, select');
  if (event.key === '/' && !typing) {
    event.preventDefault();
    document.querySelector('.search')?.focus();
  }
  if (event.key === 'Escape' && !typing) {
    const row = document.querySelector('.rows a[aria-current]') || document.querySelector('.rows a[tabindex="0"]');
    if (document.activeElement?.closest('.detail') && row?.offsetParent) row.focus();
    else if (document.querySelector('.split.open')) go(document.querySelector('.back')?.getAttribute('href') || '#/');
  }
}
