// Values of keys: any bytes, which may or may not be text.

import { isYAML, yamlError } from './yaml.js';

// fromBase64 decodes a value from the API; null is an empty value.
export const fromBase64 = (text) => Uint8Array.from(atob(text || ''), (c) => c.charCodeAt(0));

// asText decodes UTF-8 text, keeping a byte order mark. It returns null for binary data.
export function asText(bytes) {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    return /[\0-\x08\x0e-\x1a\x1c-\x1f]/.test(text) ? null : text;
  } catch {
    return null;
  }
}

// lineEnd returns a text's line ending, or null if a textarea could not preserve it.
export function lineEnd(text) {
  const end = text.includes('\r\n') ? '\r\n' : '\n';
  return text.replace(/\r\n?|\n/g, end) === text ? end : null;
}

function jsonError(bytes) {
  try {
    JSON.parse(new TextDecoder().decode(bytes));
    return '';
  } catch (error) {
    return error.message;
  }
}

// jsonWarning returns the lines of a warning if an edit would replace a valid JSON object or array
// with invalid JSON. An old value that is only a number or a quoted string causes no warning,
// because it does not show that clients expect JSON.
export function jsonWarning(before, after) {
  const error = /^\s*[[{]/.test(asText(before)) && !jsonError(before) && jsonError(after);
  return error ? ['The current value is valid JSON, but the new value is not. Clients that parse it may fail.', error] : [];
}

// yamlWarning is like jsonWarning, for a value that looks like YAML.
export function yamlWarning(before, after) {
  const old = asText(before) || '';
  const error = isYAML(old) && !yamlError(old) && yamlError(new TextDecoder().decode(after));
  return error ? ['The current value looks like YAML, but the new value has a mistake. Clients that parse it may fail.', error] : [];
}

// dump returns a hex dump.
export function dump(bytes) {
  const lines = [];
  for (let i = 0; i < bytes.length; i += 16) {
    const part = [...bytes.subarray(i, i + 16)];
    const hex = part.map((b) => b.toString(16).padStart(2, '0')).join(' ');
    lines.push(`${i.toString(16).padStart(6, '0')}  ${hex.padEnd(48)} ${part.map((b) => (b > 31 && b < 127 ? String.fromCharCode(b) : '.')).join('')}`);
  }
  return lines.join('\n');
}

const mostCompared = 1000; // differing lines; the algorithm is quadratic

// compare returns a line diff as [sign, line] pairs, with one line of context at each end.
export function compare(before, after) {
  const [a, b] = [before.split('\n'), after.split('\n')];
  let start = 0;
  while (start < a.length && start < b.length && a[start] === b[start]) start += 1;
  let end = 0;
  while (end < a.length - start && end < b.length - start && a.at(-1 - end) === b.at(-1 - end)) end += 1;
  const [from, to] = [a.slice(start, a.length - end), b.slice(start, b.length - end)];
  const out = start > 0 ? [[' ', a[start - 1]]] : [];
  if (from.length > mostCompared || to.length > mostCompared) {
    out.push(...from.map((line) => ['-', line]), ...to.map((line) => ['+', line]));
  } else {
    // common[i][j] is the length of the longest common subsequence of from[i:] and to[j:].
    const common = Array.from({ length: from.length + 1 }, () => new Uint16Array(to.length + 1));
    for (let i = from.length - 1; i >= 0; i -= 1) {
      for (let j = to.length - 1; j >= 0; j -= 1) common[i][j] = from[i] === to[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
    for (let i = 0, j = 0; i < from.length || j < to.length;) {
      if (i < from.length && j < to.length && from[i] === to[j]) {
        out.push([' ', from[i]]);
        i += 1;
        j += 1;
      } else if (j === to.length || (i < from.length && common[i + 1][j] >= common[i][j + 1])) {
        out.push(['-', from[i]]);
        i += 1;
      } else {
        out.push(['+', to[j]]);
        j += 1;
      }
    }
  }
  if (end > 0) out.push([' ', a[a.length - end]]);
  return out;
}
