// The form fields for the service and node identities of a token or role.

import { remote } from './agent.js';
import { html, useLayoutEffect, useRef } from './html.js';
import { useRead } from './live.js';

export function Identities({ fields, write }) {
  const datacenter = useRead('/v1/catalog/datacenters').value?.[0] || '';
  const service = (s, edit) => html`
    <label>Service <input name="ServiceName" required spellcheck=${false} value=${s.ServiceName} onInput=${(e) => edit({ ServiceName: e.target.value })} /></label>
    <label>Datacenters <input name="Datacenters" placeholder="all, or dc1, dc2" spellcheck=${false} value=${(s.Datacenters || []).join(',')} onInput=${(e) => edit({ Datacenters: e.target.value.split(',') })} /></label>`;
  const node = (n, edit) => html`
    <label>Node <input name="NodeName" required spellcheck=${false} value=${n.NodeName} onInput=${(e) => edit({ NodeName: e.target.value })} /></label>
    <label>Datacenter <input name="Datacenter" required spellcheck=${false} value=${n.Datacenter} onInput=${(e) => edit({ Datacenter: e.target.value })} /></label>`;
  return html`
    <${List} legend="Service identities" add="Add service identity" rows=${fields.ServiceIdentities} blank=${{ ServiceName: '' }} draw=${service} onChange=${(rows) => write({ ServiceIdentities: rows })} />
    <${List} legend="Node identities" add="Add node identity" rows=${fields.NodeIdentities} blank=${{ NodeName: '', Datacenter: remote || datacenter }} draw=${node} onChange=${(rows) => write({ NodeIdentities: rows })} />`;
}

// List edits rows of fields. The focus moves to a new row, and to the add button after a removal.
function List({ legend, add, rows = [], blank, draw, onChange }) {
  const box = useRef();
  const before = useRef(rows.length);
  useLayoutEffect(() => {
    if (rows.length !== before.current) box.current.querySelector(rows.length > before.current ? '.inline:last-of-type input' : ':scope > button').focus();
    before.current = rows.length;
  }, [rows.length]);
  return html`<fieldset class="identities" ref=${box}><legend>${legend}</legend>
    ${rows.map((row, i) => html`<div key=${i} class="inline">${draw(row, (change) => onChange(rows.with(i, { ...row, ...change })))}
      <button type="button" onClick=${() => onChange(rows.toSpliced(i, 1))}>Remove</button></div>`)}
    <button type="button" onClick=${() => onChange([...rows, blank])}>${add}</button></fieldset>`;
}

// withIdentities returns a copy of a request body in which the datacenter lists that the user typed
// are trimmed, and have no empty items.
export const withIdentities = (body) => ({
  ...body,
  ServiceIdentities: body.ServiceIdentities?.map((s) => ({ ...s, Datacenters: s.Datacenters?.map((name) => name.trim()).filter(Boolean) })),
});
