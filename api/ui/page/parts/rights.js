// Permission checks, so that the UI does not offer actions that would be denied.

import { mayBeFiltered, read, remote, self, token } from './agent.js';
import { useRead } from './live.js';

// useDenied returns the reason why a write to a resource would be denied, or '' if it is allowed or
// resource is unset. It makes no check for another datacenter, whose decisions the agent cannot
// predict.
export function useDenied(resource, name) {
  const query = new URLSearchParams({ resource, access: 'write', ...(name && { name }) });
  const path = `/v1/acl/explain?${query}`;
  const ask = async (signal) => ((await self).DebugConfig?.ACLsEnabled === false ? {} : read(path, { signal }));
  const { value } = useRead(!remote && resource && path, undefined, ask);
  if (!value || value.Allowed) return '';
  const why = value.By ? `policy ${value.By.Policy} has the rule ${value.By.Rule}` : 'no rule allows it';
  return `Write access denied ${token.get() ? 'for your token' : 'without a token'}: ${why}.`;
}

// useFiltered reports whether ACLs may have removed results from the answer of a hook, such as useLive.
// It returns undefined until that is known. It sends no request, and uses useRead only to await mayBeFiltered.
export const useFiltered = (answer) => useRead(answer.value !== undefined && 'filtered', answer.hidden, async () => ({ value: await mayBeFiltered(answer) })).value;
