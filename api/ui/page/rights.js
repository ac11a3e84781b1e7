// Permission checks, so that the UI does not offer actions that would be denied.

import { remote, token } from './agent.js';
import { useRead } from './live.js';

let controlled = true; // until the agent reports that ACLs are disabled

// useDenied returns the reason why a write is denied, or '' if it is allowed or resource is unset.
// The agent cannot predict the decisions of another datacenter.
export function useDenied(resource, name) {
  const query = new URLSearchParams({ resource, access: 'write', ...(name && { name }) });
  const { value, error } = useRead(controlled && !remote && resource && `/v1/acl/explain?${query}`);
  if (error?.status === 401) controlled = false;
  if (!value || value.Allowed) return '';
  const why = value.By ? `policy ${value.By.Policy} has the rule ${value.By.Rule}` : 'no rule allows it';
  return `Write access denied ${token.get() ? 'for your token' : 'without a token'}: ${why}.`;
}
