// @ts-check
// Shows binary data in hexadecimal, beside the text that it contains.

import { h } from './dom.js';

/** Puts a space between the bytes. @param {string} hex */
export const spaced = (hex) => hex.replace(/..(?!$)/g, '$& ');

/** One character for each byte: itself if it is printable ASCII. @param {string} hex */
export function printable(hex) {
  return hex.replace(/../g, (digits) => {
    const byte = parseInt(digits, 16);
    return byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : '.';
  });
}

/**
 * Two columns with the same bytes in each line. Each is a single text, so it can be copied alone,
 * and the style sheet fits the number of bytes in a line to the width.
 * @param {string} hex
 */
export function dump(hex) {
  return h('span.dump', {},
    h('span', { role: 'group', 'aria-label': 'Hexadecimal' }, spaced(hex)),
    h('span', { role: 'group', 'aria-label': 'As text' }, printable(hex)));
}
