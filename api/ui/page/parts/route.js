// Routes have the form #/VIEW/NAME?PARAMETERS. A name can contain any character, including
// slashes.

import { useLayoutEffect, useState } from './html.js';

const views = ['services', 'nodes', 'keys', 'sessions', 'queries', 'bridges', 'servers', 'access'];

// older maps the view names in URLs of the Consul UI, such as /ui/DATACENTER/kv/NAME/edit, to this
// UI's views.
const older = { kv: 'keys', tokens: 'access', policies: 'access', roles: 'access', 'lock-sessions': 'sessions', 'auth-methods': 'access' };

function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

// parse returns the view, name and parameters of an address. home is set if it names no view.
export function parse(hash) {
  const [path, query] = hash.replace(/^#?\/?/, '').split('?');
  let parts = path.split('/');
  if (parts.length > 1 && !views.includes(parts[0])) {
    parts = parts.slice(1);
    const old = parts[0];
    parts[0] = older[old] || old;
    if (old === 'kv' && parts.at(-1) === 'edit') parts.pop();
    if (old === 'services' || old === 'nodes') parts = parts.slice(0, 2);
    if (parts[0] === 'access') parts = old === 'auth-methods' ? ['access', old] : ['access'];
  }
  const view = views.includes(parts[0]) ? parts[0] : 'services';
  return { view, name: decode(parts.slice(1).join('/')), query: new URLSearchParams(query), home: !path };
}

const current = () => parse(window.location.hash);

const listFilters = ['filter', 'health'];

// link returns the URL fragment for a route. If the route stays in the current view and store, the
// fragment keeps the list's current filters, unless query overrides them. An empty filter is
// omitted. In the same way, every fragment keeps the selected point in time.
export function link(view, name = '', query = {}) {
  const from = current();
  const to = new URLSearchParams(query);
  const sameList = view === from.view && to.get('store') === from.query.get('store');
  for (const key of [...listFilters, 'at']) {
    const value = to.get(key) ?? ((sameList || key === 'at') && from.query.get(key));
    if (value) to.set(key, value);
    else to.delete(key);
  }
  return format(view, name, to);
}

const format = (view, name, query) => `#/${view}${name && `/${encodeURIComponent(name).replaceAll('%2F', '/')}`}${String(query) && `?${query}`}`;

// replace goes to an address without adding to the browser's history.
export function replace(address) {
  window.history.replaceState(null, '', address);
  window.dispatchEvent(new Event('hashchange'));
}

// urlFilter returns a filter's value in the URL, and a function that changes it without adding to
// the browser's history.
export function urlFilter(key = 'filter', initial = '') {
  const set = (value) => {
    const { view, name, query } = current();
    if (value === initial) query.delete(key);
    else query.set(key, value);
    replace(format(view, name, query));
  };
  return [current().query.get(key) || initial, set];
}

// loginLink returns the address of the login form, which then returns to the current page.
export const loginLink = () => link('access', '', { next: window.location.hash || '#/', at: '' });

export const go = (address) => {
  window.location.hash = address;
};

export function useRoute() {
  const [route, set] = useState(current);
  useLayoutEffect(() => {
    const listener = () => set(current());
    window.addEventListener('hashchange', listener);
    return () => window.removeEventListener('hashchange', listener);
  }, []);
  return route;
}
