// Finds common mistakes in YAML. It is not a parser, and accepts what it does not understand.

const longestLine = 1000; // characters in which a key is sought; bounds the backtracking of the pattern

const keyPattern = /^("(?:[^"\\]|\\.)*"|'(?:[^']|'')*'|[^\s"'[{#|>](?:(?!\s#).)*?)\s*:(?:\s+|$)/;

const keyOf = (text) => keyPattern.exec(text.slice(0, longestLine));

// isYAML guesses whether a value is YAML from its first line that is neither blank nor a comment.
// The key's name is no help, because keys rarely have a file extension.
export const isYAML = (text) => /^(?:---|- |["']?[\w./-]+["']?:(?:\s|$))/.test(text.split('\n').map((line) => line.trim()).find((line) => line && line[0] !== '#'));

// scanFlow follows quotes and brackets through a line. open holds the characters that must still close them.
function scanFlow(text, open) {
  for (let i = 0, previous = ','; i < text.length; i += 1) {
    const [c, closer] = [text[i], open.at(-1)];
    if (closer === '"' || closer === "'") {
      if (closer === '"' ? c === '\\' : text.startsWith("''", i)) i += 1;
      else if (c === closer) open.pop();
    } else if (c === '#' && /\s/.test(text[i - 1] ?? ' ')) return '';
    else if (c === '[' || c === '{') open.push(c === '[' ? ']' : '}');
    else if ((c === '"' || c === "'") && ',:[{'.includes(previous)) open.push(c);
    else if ((c === ']' || c === '}') && open.pop() !== c) return `unexpected ${c}`;
    if (open.length === 0) return /^\s*(#|:|$)/.test(text.slice(i + 1)) ? '' : `text follows the closing ${c}`;
    if (c !== ' ') previous = c;
  }
  return '';
}

// enter records a mapping key in the collection that is indented to the given column. If key is
// null, it records a list item instead.
function enter(state, column, key) {
  const { levels } = state;
  const mayNest = state.value === 'none' && column > (levels.at(-1)?.column ?? -1);
  while (levels.at(-1)?.column > column) levels.pop();
  if (mayNest) levels.push({ column, keys: new Set() });
  const level = levels.at(-1);
  if (level?.column !== column) return 'the indentation does not match the lines above';
  if (key !== null && key !== '<<' && level.keys.has(key)) return `the key ${key} is repeated`;
  level.keys.add(key);
  state.value = 'none';
  return '';
}

function checkValue(state, text) {
  const value = text.replace(/^(?:[&!]\S*\s*){0,2}/, ''); // strip a leading anchor and tag
  if (value === '' || value[0] === '#') return '';
  state.value = /^[|>]/.test(value) ? 'block' : 'scalar';
  if (/^["'[{]/.test(value)) return scanFlow(value, state.open);
  return keyOf(value) ? 'a value that contains ": " must be quoted' : '';
}

function checkLine(state, line) {
  if (state.open.length > 0) return scanFlow(line, state.open);
  const indent = line.search(/\S/);
  const nested = indent > (state.levels.at(-1)?.column ?? -1);
  if (indent < 0 || (state.value === 'block' && nested) || line[indent] === '#') return '';
  if (line.slice(0, indent).includes('\t')) return 'tabs cannot be used for indentation';
  let rest = line.slice(indent);
  if (nested && state.value === 'scalar' && !keyOf(rest)) return ''; // the scalar continues
  while (/^[-?:](\s|$)/.test(rest)) {
    const error = enter(state, line.length - rest.length, null);
    if (error) return error;
    rest = rest.slice(1).trimStart();
  }
  const key = keyOf(rest);
  if (key) return enter(state, line.length - rest.length, key[1]) || checkValue(state, rest.slice(key[0].length));
  return nested || indent + rest.length < line.length ? checkValue(state, rest) : 'expected a key, followed by a colon and a space';
}

// yamlError describes the first mistake, or returns ''.
export function yamlError(text) {
  // state.value is the kind of value that the most recent key has so far.
  const state = { levels: [], open: [], value: 'none' };
  let began = 0;
  for (const [i, line] of text.replace(/^\uFEFF/, '').split(/\r?\n/).entries()) {
    if (state.open.length === 0) began = i;
    if (/^(---|\.\.\.)(\s|$)/.test(line)) {
      Object.assign(state, { levels: [], value: 'none' });
    } else {
      const error = checkLine(state, line);
      if (error) return `Line ${began + 1}: ${error}.`;
    }
  }
  return state.open.length > 0 ? `Line ${began + 1}: the closing ${state.open.at(-1)} is missing.` : '';
}
