// Routes have the form #/VIEW/NAME?PARAMETERS. A name can contain any character, including
// slashes.

import { useEffect, useState } from './html.js';

const views = ['services', 'nodes', 'keys', 'sessions', 'queries', 'bridges', 'servers', 'access'];

// Views in Consul UI URLs, such as /ui/DATACENTER/kv/NAME/edit.
const older = { kv: 'keys', tokens: 'access', policies: 'access', roles: 'access', 'lock-sessions': 'sessions', 'auth-methods': 'access' };

function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

// parse reads an address: the view, the name in it, and the parameters.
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
  return { view, name: decode(parts.slice(1).join('/')), query: new URLSearchParams(query) };
}

// link returns the URL fragment for a route.
export const link = (view, name = '', query = {}) => {
  const parameters = new URLSearchParams(query).toString();
  return `#/${view}${name && `/${encodeURIComponent(name).replaceAll('%2F', '/')}`}${parameters && `?${parameters}`}`;
};

export const go = (address) => {
  window.location.hash = address;
};

export function useRoute() {
  const [route, set] = useState(parse(window.location.hash));
  useEffect(() => {
    const listener = () => set(parse(window.location.hash));
    window.addEventListener('hashchange', listener);
    return () => window.removeEventListener('hashchange', listener);
  }, []);
  return route;
}
