// Rendering: Preact 11.3.0 with hooks and htm 3.1.1, unmodified except for one import path.
// Strings are always inserted as text, never as markup.
import { h } from '../lib/preact.js';
import htm from '../lib/htm.js';

export { render, Fragment } from '../lib/preact.js';
export * from '../lib/hooks.js';
export const html = htm.bind(h);
