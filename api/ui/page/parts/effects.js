// What ending sessions does, in sentences for confirmation dialogs. The sentences come from new
// reads, and say so if ACLs or a failed request may hide further effects.

import { mayBeFiltered, name as escape, readFirst } from './agent.js';
import { count } from './words.js';

const shownKeys = 10;
const lookupTimeout = 5000;

// lookUp reads what a dialog should mention. It resolves to null if the read fails, because the
// action itself may still work, for example without a leader.
export const lookUp = (path) => readFirst(`${path}?stale`, lookupTimeout).catch(() => null);

export const fateOf = (session) => (session.Behavior === 'delete' ? 'deleted' : 'released');

// describeLocks says what happens to the keys that the given sessions hold when those sessions end.
export async function describeLocks(sessions) {
  const answer = await lookUp('/v1/session/locks');
  const fates = [...new Set(sessions.map(fateOf))].sort();
  if (!answer) return [`The locks could not be read. Any locked keys will be ${fates.join(' or ')}.`];
  const lines = fates.flatMap((fate) => {
    const ids = new Set(sessions.filter((s) => fateOf(s) === fate).map((s) => s.ID));
    const keys = answer.value.filter((l) => ids.has(l.Session)).map((l) => l.Key);
    return keys.length > 0 ? `${count(keys.length, 'key')} will be ${fate}: ${keys.slice(0, shownKeys).join(', ')}${keys.length > shownKeys ? ', …' : ''}` : [];
  });
  const holder = sessions.length === 1 ? 'The session' : 'The sessions';
  if (await mayBeFiltered(answer)) return [...lines, `${holder} may hold keys that you may not read. Those keys are ${fates.join(' or ')} too.`];
  return lines.length > 0 ? lines : [`${holder} ${sessions.length === 1 ? 'holds' : 'hold'} no locks.`];
}

// describeSessions says which sessions of a node an action ends, and what happens to their keys.
// ends selects those sessions.
export async function describeSessions(node, ends = () => true) {
  const answer = await lookUp(`/v1/session/node/${escape(node)}`);
  const effect = 'which releases or deletes their locked keys';
  if (!answer) return [`The sessions could not be read. This may end sessions, ${effect}.`];
  const ended = (answer.value || []).filter(ends);
  return [
    ...(ended.length > 0 ? [`This ends ${count(ended.length, 'session')}.`, ...await describeLocks(ended)] : []),
    ...(await mayBeFiltered(answer) ? [`This may end sessions that you may not read, ${effect}.`] : []),
  ];
}

// checksOf returns the IDs of the checks that a session depends on.
export const checksOf = (session) => [...(session.NodeChecks || []), ...(session.ServiceChecks || []).map((c) => c.ID)];
