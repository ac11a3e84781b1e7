// Formatting of times, numbers and strings.

import { html, useEffect, useState } from './html.js';

const units = [['d', 86400], ['h', 3600], ['m', 60], ['s', 1]];

// span formats a duration with its two largest units, as in "2h 10m".
export function span(milliseconds) {
  let rest = Math.max(0, Math.round(milliseconds / 1000));
  const parts = [];
  for (const [unit, size] of units) {
    const count = Math.floor(rest / size);
    if (count > 0) parts.push(count + unit);
    else if (parts.length > 0) break;
    rest -= count * size;
    if (parts.length === 2) break;
  }
  return parts.join(' ') || '0s';
}

export const stamp = (time) => new Date(time).toLocaleString('sv');

// useNow returns the current time and re-renders the component periodically.
export function useNow(every = 5000) {
  const [now, set] = useState(Date.now());
  useEffect(() => {
    const timer = setInterval(() => set(Date.now()), every);
    return () => clearInterval(timer);
  }, [every]);
  return now;
}

// When renders a time relative to now.
export function When({ time }) {
  useNow();
  const distance = Date.now() - new Date(time);
  return html`<time datetime=${time} title=${stamp(time)}>${distance >= 0 ? `${span(distance)} ago` : `in ${span(-distance)}`}</time>`;
}

// Since renders the time elapsed, as in "for 4m 12s".
export const Since = ({ time, atLeast }) => html`<time datetime=${time} title=${stamp(time)}>for ${atLeast && 'at least '}${span(useNow() - new Date(time))}</time>`;

export const count = (n, one, many = `${one}s`) => `${n.toLocaleString('en')} ${n === 1 ? one : many}`;

export function bytes(n) {
  if (n < 1024) return count(n, 'byte');
  const power = Math.min(4, Math.floor(Math.log2(n) / 10));
  return `${(n / 1024 ** power).toFixed(1)} ${['', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

export const capital = (text) => text.replace(/^./, (c) => c.toUpperCase());

// short truncates a string.
export const short = (text, most = 200) => (text.length > most ? `${text.slice(0, most)}…` : text);

// serviceLabel returns the display name of a service. It marks the built-in service "consul", whose
// instances are the servers.
export const serviceLabel = (name) => (name === 'consul' ? 'consul (servers)' : name);
