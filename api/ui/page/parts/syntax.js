// A line-based tokenizer for YAML, and thus JSON. It only colors text, so it accepts anything.

const longestLine = 1000; // characters; bounds the backtracking of the patterns

const quoted = String.raw`"(?:[^"\\]|\\.)*"|'(?:[^']|'')*'`;
// plain matches an unquoted scalar. Only inside brackets does it end at a comma or bracket.
const plain = (stops) => String.raw`[^\s[\]{},:](?:[^\s:${stops}]|:(?=\S)|[ \t]+(?=[^\s#:${stops}]))*`;
const pattern = (stops) => new RegExp(String.raw`(?<comment>#.*)|(?<anchor>[&*!][^\s,\]}]+)|-+(?!\S)|(?<scalar>${quoted}|${plain(stops)})(?=(?<colon>\s*:)|)|\s+|[^]`, 'y');
const [inBlock, inBrackets] = [pattern(''), pattern(String.raw`,[\]{}`)];

const literal = /^(?:true|false|null|~|[-+]?\d+(?:\.\d+)?(?:e[-+]?\d+)?|0x[\da-f]+)$/i;
const blockScalar = /^[|>][-+\d]*$/;

function kindOf({ comment, anchor, scalar, colon }) {
  if (!scalar) return comment ? 'comment' : anchor ? 'literal' : '';
  return colon ? 'key' : literal.test(scalar) ? 'literal' : 'string';
}

// isStructured guesses whether a value is YAML or JSON from its first line that is neither blank
// nor a comment. The key's name is no help, because keys rarely have a file extension.
function isStructured(lines) {
  const first = lines.find((line) => !/^\s*(#|$)/.test(line)) || '';
  return /^\s*(?:---|- |\{|\[\s*(?:["[{\d]|$)|["']?[\w./-]+["']?:(?:\s|$))/.test(first);
}

// tokenizeLine returns the tokens of one line, and updates state for the next line. state.depth
// counts the open brackets. A line that is indented further than state.block continues a block
// scalar.
function tokenizeLine(line, state) {
  const indent = line.search(/\S/);
  if (indent < 0 || indent > state.block) return [['string', line]];
  state.block = Infinity;
  if (line.length > longestLine) return [['', line]];
  const tokens = [];
  for (let at = 0, parent = indent; at < line.length;) {
    const next = state.depth > 0 ? inBrackets : inBlock;
    next.lastIndex = at;
    const { 0: text, groups } = next.exec(line);
    if (groups.colon) parent = at;
    if (blockScalar.test(text)) state.block = parent;
    if (text === '[' || text === '{') state.depth += 1;
    if (text === ']' || text === '}') state.depth = Math.max(0, state.depth - 1);
    tokens.push([kindOf(groups), text]);
    at += text.length;
  }
  return tokens;
}

// tokenize returns [kind, text] pairs for each line. Their texts always add up to the line.
export function tokenize(lines) {
  const state = isStructured(lines) && { depth: 0, block: Infinity };
  return lines.map((line) => (state ? tokenizeLine(line, state) : [['', line]]));
}
