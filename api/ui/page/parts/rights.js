// Permission checks, so that the UI does not offer actions that would be denied.

import { mayBeFiltered, read, remote, self, send, token } from './agent.js';
import { useRead } from './live.js';

const maxAuthorized = 64; // the agent's limit on the permission checks in one request

function describeDenial(by) {
  const why = by ? `policy ${by.Policy} has the rule ${by.Rule}` : 'no rule allows it';
  return `Write access denied ${token.get() ? 'for your token' : 'without a token'}: ${why}.`;
}

// useDenied returns the reason why a write to a resource would be denied, or '' if it is allowed or
// resource is unset. It makes no check for another datacenter, whose decisions the agent cannot
// predict.
export function useDenied(resource, name) {
  const query = new URLSearchParams({ resource, access: 'write', ...(name && { name }) });
  const path = `/v1/acl/explain?${query}`;
  const ask = async (signal) => ((await self).DebugConfig?.ACLsEnabled === false ? {} : read(path, { signal }));
  const { value } = useRead(!remote && resource && path, undefined, ask);
  return !value || value.Allowed ? '' : describeDenial(value.By);
}

// useDenials is like useDenied for a list of [resource, name] pairs, which it checks in batches. It
// returns a function from a resource and a name to the reason. When the list changes, the function
// keeps the earlier reasons until the new ones have arrived.
export function useDenials(pairs) {
  const keyOf = (resource, name) => `${resource}/${name}`;
  const checks = new Map(pairs.map(([Resource, Segment]) => [keyOf(Resource, Segment), { Resource, Segment, Access: 'write' }]));
  const ask = async (signal) => {
    if ((await self).DebugConfig?.ACLsEnabled === false) return {};
    const rest = [...checks.values()];
    const reasons = new Map();
    while (rest.length > 0) {
      const response = await send('POST', '/v1/internal/acl/authorize?explain', { body: rest.splice(0, maxAuthorized), signal });
      for (const a of await response.json()) if (!a.Allow) reasons.set(keyOf(a.Resource, a.Segment), describeDenial(a.By));
    }
    return { value: reasons };
  };
  const { value } = useRead(!remote && checks.size > 0 && 'denials', JSON.stringify([...checks.keys()]), ask);
  return (resource, name) => value?.get(keyOf(resource, name)) ?? '';
}

// useFiltered reports whether ACLs may have removed results from the answer of a hook, such as useLive.
// It returns undefined until that is known. It sends no request, and uses useRead only to await mayBeFiltered.
export const useFiltered = (answer) => useRead(answer.value !== undefined && 'filtered', answer.hidden, async () => ({ value: await mayBeFiltered(answer) })).value;
