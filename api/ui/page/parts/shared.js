// Shared nodes, which have no agent of their own. Their checks are run by servers, which are called
// the node's members.

import { html } from './html.js';
import { link } from './route.js';

export const isShared = (node) => node.Meta?.['muster-shared'] === 'true';

export const SharedBadge = () => html`<span class="badge">shared</span>`;

export const Members = ({ of }) => html`<h2>Members that run its checks</h2>${of.length > 0
  ? html`<ul class="instances" aria-label="Members">${of.map((name) => html`<li key=${name} class="lock"><a href=${link('nodes', name)}>${name}</a></li>`)}</ul>`
  : html`<p class="problem" role="alert">All members are down. No checks run, and instances keep their last status.</p>`}`;
