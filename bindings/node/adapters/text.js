// @ts-check
'use strict';
// The strings that frameworks pass to a store. They may come from a visitor, and contain a lone
// surrogate, which a node refuses. U+FFFD in its place would merge different keys, so it is stored
// as the three bytes of its code point (WTF-8).

const LONE_SURROGATE = /(\p{Surrogate})/u;
/** Matches the bytes of a surrogate, in a Latin-1 string. */
const ENCODED_SURROGATE = /(\xed[\xa0-\xbf][\x80-\xbf])/;

/**
 * Returns anything but a string with a lone surrogate unchanged.
 * @param {string} text
 * @returns {string | Buffer}
 */
function encodeText(text) {
  if (typeof text !== 'string' || text.isWellFormed()) return text;
  const parts = text.split(LONE_SURROGATE).map((part, place) => {
    if (place % 2 === 0) return Buffer.from(part);
    const code = part.charCodeAt(0);
    return Buffer.of(0xed, 0x80 | ((code >> 6) & 0x3f), 0x80 | (code & 0x3f));
  });
  return Buffer.concat(parts);
}

/** @param {Buffer} bytes */
function decodeText(bytes) {
  const text = bytes.toString();
  if (!text.includes('\ufffd')) return text;
  const parts = bytes.toString('latin1').split(ENCODED_SURROGATE);
  const decoded = parts.map((part, place) => {
    const raw = Buffer.from(part, 'latin1');
    if (place % 2 === 0) return raw.toString();
    return String.fromCharCode(0xd000 | ((raw[1] & 0x3f) << 6) | (raw[2] & 0x3f));
  });
  return decoded.join('');
}

exports.decodeText = decodeText;
exports.encodeText = encodeText;
