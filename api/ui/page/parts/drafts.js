// Unsaved form input. A draft survives navigation within the tab until it is saved or discarded.
// It also survives a login, which the user needs if the previous token was deleted during the edit.

import { token } from './agent.js';
import { useState } from './html.js';
import { useHeard } from './live.js';
import { confirm } from './parts.js';

const carried = 'muster-drafts'; // holds the drafts in sessionStorage only while a login reloads the page

const drafts = new Map(JSON.parse(sessionStorage.getItem(carried)));
sessionStorage.removeItem(carried);

const changes = { heard: new Set() };

window.addEventListener('beforeunload', (event) => {
  if (drafts.size > 0) event.returnValue = true; // makes the browser ask for confirmation
});

function store(id, fields) {
  const known = drafts.has(id);
  if (fields) drafts.set(id, fields);
  else drafts.delete(id);
  if (known !== drafts.has(id)) changes.heard.forEach((listener) => listener());
}

// switchToken logs in, or logs out if secret is empty. It reloads the page at the URL fragment next,
// to discard the data that was loaded with the previous token. A login keeps the drafts. A logout
// discards them, but asks first, and changes nothing if the user cancels.
export async function switchToken(secret, next) {
  if (drafts.size > 0 && secret) sessionStorage.setItem(carried, JSON.stringify([...drafts]));
  if (drafts.size > 0 && !secret && !await confirm({ title: 'Log out and discard your changes?', text: ['Unsaved changes will be lost.'], button: 'Discard and log out' })) return;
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

// useDraft returns a form's fields and three functions. The fields come from the form's draft, or
// from begin if there is no draft. The functions update the draft, discard it, and discard it after
// confirmation.
export function useDraft(id, begin) {
  const [fields, set] = useState(drafts.get(id) || begin);
  const write = (change) => {
    store(id, { ...(drafts.get(id) || fields), ...change });
    set(drafts.get(id));
  };
  const forget = () => store(id);
  const giveUp = async () => {
    const sure = !drafts.has(id) || await confirm({ title: 'Discard your changes?', text: ['Unsaved changes will be lost.'], button: 'Discard' });
    if (sure) forget();
    return sure;
  };
  return [fields, write, forget, giveUp];
}
