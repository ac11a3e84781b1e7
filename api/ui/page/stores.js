// The Keys view: a selector for the stores in use, and the browser of the selected one.

import { token } from './parts/agent.js';
import { Etcd } from './etcd.js';
import { html } from './parts/html.js';
import { Keys } from './keys.js';
import { moment, useHeard, useRead } from './parts/live.js';
import { NoHistory } from './past.js';
import { Choice } from './parts/parts.js';
import { go, link } from './parts/route.js';
import { ZooKeeper } from './zookeeper.js';

// useOffered reports whether to offer the etcd or ZooKeeper store in the selector. A store is
// offered if it is in use, or if a logged-in user cannot find that out for lack of operator:read.
function useOffered(store) {
  const { value, error } = useRead(`/v1/${store}/status?stale`);
  return value?.InUse || (error?.status === 403 && token.get() !== '');
}

export function Stores({ name, query }) {
  const { at } = useHeard(moment);
  const stores = [['kv', 'KV', Keys, true], ['etcd', 'etcd', Etcd, useOffered('etcd')], ['zookeeper', 'ZooKeeper', ZooKeeper, useOffered('zookeeper')]];
  const [current, , Browser] = stores.find(([id]) => id === query.get('store')) || stores[0];
  const options = stores.filter(([id, , , offered]) => offered || id === current);
  const selector = options.length > 1 && html`
    <${Choice} label="Store" options=${options} value=${current} onChange=${(store) => go(link('keys', '', store === 'kv' ? {} : { store }))} />`;
  if (at && current !== 'kv') return html`<${NoHistory} what="This store" />`;
  return html`<${Browser} name=${name} query=${query} selector=${selector} />`;
}
