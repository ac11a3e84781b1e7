// The clients of a service, as "muster consumers" lists them.

import { name as escape } from './parts/agent.js';
import { html, useState } from './parts/html.js';
import { moment, useHeard, useRead } from './parts/live.js';
import { Cards, Problem } from './parts/parts.js';
import { link } from './parts/route.js';
import { count, span } from './parts/words.js';

const shownAtOnce = 100;

const columns = ['Agent', 'Client', 'Channel', 'Program', 'Token', 'Last', 'State'];

const duration = (nanoseconds) => span(Math.floor(nanoseconds / 1e9) * 1000);

const Agent = ({ name }) => html`<a href=${link('nodes', name)}>${name}</a>`;

const Row = ({ of: c }) => html`<tr>
  <th scope="row">${c.Node ? html`<${Agent} name=${c.Node} />` : html`<span class="quiet">hidden</span>`}</th>
  <td><code>${c.Address}</code></td><td>${c.Channel}</td><td class="program">${c.Program}</td>
  <td><code title=${c.AccessorID}>${c.AccessorID.slice(0, 8)}</code></td>
  <td>${c.Watching ? 'watching' : `${duration(c.Age)} ago`}</td>
  <td>${c.State === 'behind' ? html`<b>behind</b>` : c.State}</td></tr>`;

function List({ of: { Consumers: all, Unknown, Omitted = 0, OmittedUnknown = 0, Reach } }) {
  const [most, more] = useState(shownAtOnce);
  return html`${all.length === 0 && !Omitted && html`<p class="quiet">No consumer is recorded.</p>`}
    ${all.length > 0 && html`<div class="wide" tabindex="0"><table aria-label="Consumers">
      <thead><tr>${columns.map((c) => html`<th key=${c} scope="col">${c}</th>`)}</tr></thead>
      <tbody>${all.slice(0, most).map((c) => html`<${Row} of=${c} />`)}</tbody>
    </table></div>`}
    ${all.length > most && html`<button type="button" onClick=${() => more(most * 4)}>Show more (${count(all.length, 'consumer')} in total)</button>`}
    ${Omitted > 0 && html`<p class="quiet">The list omits ${count(Omitted, 'consumer')} because of its size.</p>`}
    <${Cards} cards=${Unknown.map((u) => html`<li><b>Unknown:</b> clients of ${u.Node ? html`<${Agent} name=${u.Node} />` : 'other agents'}: ${u.Reason}.</li>`)} />
    ${OmittedUnknown > 0 && html`<p class="quiet">The clients of ${count(OmittedUnknown, 'more agent')} are unknown.</p>`}
    <p class="quiet">The records are complete for the last ${duration(Reach)} at each agent that responded.</p>`;
}

// Consumers lists the clients of a service. It loads the list only when the user asks, because the
// request contacts every agent. It is hidden while the UI shows a past point in time.
export function Consumers({ service }) {
  const { at } = useHeard(moment);
  const [round, set] = useState(0);
  const { value, error, version } = useRead(!at && round > 0 && `/v1/consumers/${escape(service)}`, round, undefined, { manual: true });
  if (at) return null;
  const busy = round > 0 && version !== round;
  return html`<section class="consumers" aria-label="Consumers">
    <header><h2>Consumers</h2><span class="quiet" role="status">${busy ? 'Asking all agents…' : 'Clients that look up or watch this service'}</span>
      <button type="button" aria-disabled=${busy} onClick=${() => !busy && set(round + 1)}>${round ? 'Refresh' : 'List consumers'}</button></header>
    <${Problem} error=${error} />
    ${value && !error && html`<${List} of=${value} />`}
  </section>`;
}
