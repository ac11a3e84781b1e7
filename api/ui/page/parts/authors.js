// Display names for ACL tokens: the user's own token, and the tokens with which changes were made.

import { name as escape, read, token } from './agent.js';
import { granted } from '../grants.js';
import { html } from './html.js';
import { useRead } from './live.js';
import { link } from './route.js';
import { short } from './words.js';

const anonymous = '00000000-0000-0000-0000-000000000002';

const responses = new Map();

// once reads a path at most once per page load, because the audit log records each read of a token.
// It resolves to {} on failure. Calls with the same key share the response of the first call.
function once(path, key = path) {
  if (!responses.has(key)) {
    responses.set(key, read(path).then(({ value }) => ({ ...value, SecretID: undefined }), (error) => {
      if (!error.status || error.status >= 500) responses.delete(key);
      return {};
    }));
  }
  return responses.get(key);
}

const ownToken = async () => (token.get() ? once('/v1/acl/token/self?stale') : {});

const titleOf = (t) => t.AccessorID && (t.Description || granted(t));

// describe returns a token's description, unless the token is gone or the user may not read it.
async function describe(accessor) {
  if (accessor === anonymous) return 'anonymous';
  const own = await ownToken();
  if (own.AccessorID === accessor) return titleOf(own);
  if (!(await once('/v1/acl/explain?resource=acl&access=read')).Allowed) return undefined;
  const path = `/v1/acl/token/${escape(accessor)}`;
  const [join, node] = accessor.split('/');
  if (!node) return titleOf(await once(path));
  // Each host has its own node token. The node tokens of one join token are either all valid or all
  // invalid, so one request is enough for them.
  return (await once(path, join)).AccessorID && `Node token of ${node}`;
}

// User shows who is logged in.
export function User() {
  const own = useRead('user', undefined, ownToken);
  const title = titleOf(own) || own.AccessorID;
  return title && html`<a class="user" href=${link('access', '', { at: '' })} title=${`Logged in as ${title}`}><span class="unseen">Logged in as </span>${short(title, 40)}</a>`;
}

// Author describes the origin of a change. Its tooltip has the port and the accessor ID.
export function Author({ of: o }) {
  const { title } = useRead(o.Accessor, undefined, async () => ({ title: await describe(o.Accessor) }));
  const who = o.Accessor && (title ? `“${short(title, 80)}”` : `token ${o.Accessor}`);
  const caller = [who, o.Address?.replace(/:\d+$/, '')].filter(Boolean).join(' from ');
  return html`<span title=${[o.Accessor, o.Address].filter(Boolean).join(' from ')}>by ${caller && `${caller} through `}the agent on ${o.Node}${o.Endpoint !== 'anti-entropy' && ` (${o.Endpoint})`}</span>`;
}
