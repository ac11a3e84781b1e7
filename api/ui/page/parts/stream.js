// The change stream client. A tab has at most one stream, for the selected service or key.

import { Failure, instanceKey, send } from './agent.js';
import { decode } from './json.js';

// events parses a response as server-sent events (HTML Standard, section 9.2).
async function* events(response, heard) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    heard();
    let from = Math.max(0, rest.length - 1);
    rest += value;
    for (let end = rest.indexOf('\n\n', from); end >= 0; end = rest.indexOf('\n\n', from)) {
      const fields = Object.fromEntries(rest.slice(0, end).split('\n').map((line) => [line.slice(0, line.indexOf(':')), line.slice(line.indexOf(':') + 1).trim()]));
      if (fields.data) yield fields;
      rest = rest.slice(end + 2);
      from = 0;
    }
  }
}

// paths maps watch types to the equivalent endpoints.
const paths = { health: '/v1/health/service/', key: '/v1/kv/' };

// follow returns a function to pass to keep in live.js. That function streams the changes of a
// path, calls give with {value, index} for each, and resumes after a disconnect. follow
// returns null if the path cannot be streamed.
export function follow(path, give) {
  const kind = !path.includes('?') && Object.keys(paths).find((k) => path.startsWith(paths[k]));
  if (!kind) return null;
  let last;
  let rows;
  let told;
  return async (signal, heard) => {
    const response = await send('GET', `/v1/watch?stale&${kind}=${path.slice(paths[kind].length)}`, { signal, headers: last && { 'Last-Event-ID': last } });
    // The agent refuses to resume a stream with status 200 and no index, for the sake of EventSource.
    if (!response.headers.has('X-Consul-Index')) throw new Failure(503, 'Updates are temporarily unavailable.');
    if (told) give(told); // clears a previous error
    for await (const { id, event, data: text } of events(response, heard)) {
      const { Index: index, Value, Set: set, Deleted: gone } = decode(text);
      if (event === 'state') rows = new Map();
      gone?.forEach((name) => rows.delete(name));
      (Value || set)?.forEach((row) => rows.set(row.Key ?? instanceKey(row.Node.Node, row.Service.ID), row));
      last = id;
      if (event !== 'reset') give(told = { value: [...rows.values()], index });
    }
  };
}
