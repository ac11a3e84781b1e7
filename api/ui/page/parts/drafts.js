// Unsaved form input. A draft survives navigation within the tab until it is saved or discarded.
// It also survives a login, which the user needs if the previous token was deleted during the edit.

import { report, token } from './agent.js';
import { html, useLayoutEffect, useRef, useState } from './html.js';
import { useHeard } from './live.js';
import { Problem, confirm } from './parts.js';

const carried = 'muster-drafts'; // holds the drafts in sessionStorage only while a login reloads the page

const drafts = new Map(JSON.parse(sessionStorage.getItem(carried)));
sessionStorage.removeItem(carried);

// saves holds the state of each draft's latest save, by the draft's ID. The state does not belong to
// a form, because the user can leave the form and return while the save is under way.
//   - busy is true until the save has ended, and error is the reason why it has failed.
//   - unanswered is true if any save of the draft got no response.
const saves = new Map();

// endings holds the onEnd function of each form that is displayed, by the draft's ID.
const endings = new Map();

const changes = { heard: new Set() };

const announce = () => changes.heard.forEach((listener) => listener());

const lost = 'Unsaved changes will be lost.';
const unanswered = 'The agent has not responded to a save, which may still take effect. Discarding the changes does not stop that save.';

window.addEventListener('beforeunload', (event) => {
  if (drafts.size > 0) event.returnValue = true; // makes the browser ask for confirmation
});

function forget(id) {
  drafts.delete(id);
  saves.delete(id);
  announce();
}

// switchToken logs in, or logs out if secret is empty. It reloads the page at the URL fragment next,
// to discard the data that was loaded with the previous token. A login keeps the drafts. A logout
// discards them, but asks first, and changes nothing if the user cancels.
export async function switchToken(secret, next) {
  if (drafts.size > 0 && secret) sessionStorage.setItem(carried, JSON.stringify([...drafts]));
  const text = [...saves.values()].some((s) => s.busy || s.unanswered) ? [lost, unanswered] : [lost];
  if (drafts.size > 0 && !secret && !await confirm({ title: 'Log out and discard your changes?', text, button: 'Discard and log out' })) return;
  drafts.clear();
  token.set(secret);
  if (next?.startsWith('#/')) window.history.replaceState(null, '', next);
  window.location.reload();
}

// useDrafts returns a function that reports whether the form with a given ID has a draft.
export function useDrafts() {
  useHeard(changes);
  return (id) => drafts.has(id);
}

// useDraft returns a form's fields, a function that changes them, and the handle for DraftForm, which
// includes the state of the latest save. The fields come from the form's draft, or from begin if there
// is no draft. A change creates the draft. For a change that the user has not made, pass the option
// quiet, which updates an existing draft but creates none.
export function useDraft(id, begin) {
  useHeard(changes);
  const own = useRef(begin);
  const [, draw] = useState();
  own.current = drafts.get(id) || own.current;
  const write = (change, { quiet } = {}) => {
    const known = drafts.has(id);
    own.current = { ...(drafts.get(id) || own.current), ...change };
    if (known || !quiet) drafts.set(id, own.current);
    if (known !== drafts.has(id)) announce();
    draw(own.current);
  };
  return [own.current, write, { id, write, ...saves.get(id) }];
}

// DraftForm is the form around a draft's fields, with the buttons that save and discard the draft.
// While a save is under way, the form accepts no input, because a request cannot be changed or
// recalled once it is sent.
//   - what names the object in messages, as in: the key “limit”.
//   - save resolves to a true value once it has saved the draft. Any other value keeps the form open.
//   - onEnd must close the form. It receives the result of save, or nothing if the user cancels.
//   - blocked disables saving.
export function DraftForm({ handle: { id, write, busy, error }, what, save, onEnd, blocked, button = 'Save', children, ...attributes }) {
  const focused = useRef();
  const buttons = useRef();
  useLayoutEffect(() => {
    endings.set(id, onEnd);
    return () => endings.delete(id);
  });
  useLayoutEffect(() => {
    if (busy || !focused.current) return;
    focused.current.focus({ preventScroll: true }); // an inert form loses the focus
    buttons.current.scrollIntoView({ block: 'nearest' }); // the reason for a failure is above the buttons
  }, [busy]);
  const set = (state) => {
    saves.set(id, { unanswered: saves.get(id)?.unanswered || state.error?.unanswered, ...state });
    announce();
  };
  const submit = async (event) => {
    event.preventDefault();
    if (blocked || saves.get(id)?.busy) return;
    focused.current = document.activeElement;
    write({});
    set({ busy: true });
    try {
      const result = await save();
      if (!result) {
        set({});
        if (!endings.has(id)) report(`Did not save ${what}. Return to its form to go on.`, 'warning');
        return;
      }
      if (endings.has(id)) endings.get(id)(result);
      else report(`Saved ${what}.`, 'done');
      forget(id);
    } catch (failure) {
      set({ error: failure });
      if (!endings.has(id)) report(`While saving ${what}: ${failure.message}`, 'error');
    }
  };
  const cancel = async () => {
    const inDoubt = saves.get(id)?.unanswered;
    if (drafts.has(id) && !await confirm({ title: 'Discard your changes?', text: inDoubt ? [lost, unanswered] : [lost], button: 'Discard' })) return;
    if (inDoubt) report(`The agent has not responded to your save of ${what}, which may still take effect. Check the result when the agent responds again.`, 'warning');
    forget(id);
    onEnd();
  };
  return html`<form class="editor" ...${attributes} inert=${Boolean(busy)} onSubmit=${submit}>
      ${children}
      <${Problem} error=${error} />
      <div class="buttons" ref=${buttons}><button class="primary" disabled=${busy || blocked}>${button}</button><button type="button" disabled=${busy} onClick=${cancel}>Cancel</button></div>
    </form>
    ${busy && html`<p class="saving" role="status">Saving… The form is locked until the agent responds.</p>`}`;
}
