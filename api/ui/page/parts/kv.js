// Writes to the KV store. All of them use check-and-set.

import { change, mayBeFiltered, name as escape, readFirst } from './agent.js';

const keysPerTransaction = 100; // the agent allows 128 operations

export const keyPath = (name) => `/v1/kv/${escape(name)}`;

// replaceValue sets a key's value, provided that the key still has the given index. It resolves to
// false otherwise. A plain write would reset the key's flags and remove its TTL, so replaceValue
// sends the current flags and the remaining TTL again. If the key does not exist, it gets the flags
// and the TTL in seconds from the option former. The option flags takes precedence over both.
export async function replaceValue(name, index, bytes, { flags, former = {} }) {
  const { value, headers } = await readFirst(keyPath(name));
  const entry = value?.find((e) => e.Key === name); // a read of "/a" can return "a"
  const kept = entry ? { flags: entry.Flags, ttl: headers.get('X-Muster-Ttl') } : former;
  return change('PUT', `${keyPath(name)}?cas=${index}&flags=${flags ?? kept.flags ?? 0}${kept.ttl ? `&ttl=${kept.ttl}s` : ''}`, bytes);
}

// readFolder returns the entries whose keys begin with prefix, and whether ACLs may hide any others.
export async function readFolder(prefix) {
  const answer = await readFirst(`${keyPath(prefix)}?recurse`);
  return { entries: (answer.value || []).filter((e) => e.Key.startsWith(prefix)), hidden: await mayBeFiltered(answer) };
}

// deleteEntries deletes exactly the given entries. A recursive deletion would also remove keys that
// were created after the entries were read. If an entry has changed, its transaction fails, and the
// error says how many keys the earlier transactions have deleted.
export async function deleteEntries(entries) {
  for (let done = 0; done < entries.length; done += keysPerTransaction) {
    const batch = entries.slice(done, done + keysPerTransaction);
    try {
      await change('PUT', '/v1/txn', batch.map((e) => ({ KV: { Verb: 'delete-cas', Key: e.Key, Index: e.ModifyIndex } })));
    } catch (error) {
      const refusal = error.status === 409 && JSON.parse(error.message).Errors[0];
      const cause = refusal ? `The key ${batch[refusal.OpIndex].Key} was modified in the meantime, or may not be deleted (${refusal.What}).` : error.message;
      throw new Error(`The deletion stopped after ${done} of ${entries.length} keys. ${cause}`);
    }
  }
}
