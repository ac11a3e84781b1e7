// Unsaved form input. A draft survives navigation within the tab until it is saved or discarded.

import { useState } from './html.js';
import { useHeard } from './live.js';
import { confirm } from './parts.js';

const drafts = new Map();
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
