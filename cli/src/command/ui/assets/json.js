// @ts-check
// Indents JSON for display.

/** JSON up to this length is readable on one line. */
const LINE_MAX = 80;
/** Deeper levels are not indented further, which bounds the size of the result. */
const DEPTH_MAX = 16;
const TOKENS = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g;

/**
 * Returns the indented form of a long line of JSON, or null for any other text. Only white space
 * changes: `JSON.stringify` would round large numbers, reorder keys and drop duplicate ones.
 * @param {string | undefined} text
 */
export function indented(text) {
  if (!text || text.length <= LINE_MAX || !/^[{[].*$/.test(text.trim())) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  let depth = 0;
  const newline = (step = 0) => `\n${'  '.repeat(Math.min(DEPTH_MAX, (depth += step)))}`;
  return text.replace(TOKENS, (token) => {
    if (token === '{' || token === '[') return token + newline(1);
    if (token === '}' || token === ']') return newline(-1) + token;
    if (token === ',') return token + newline();
    return token === ':' ? ': ' : token.trim();
  });
}
