import { errorLine } from '../../base/error-text.js';

/** ANSI escape sequences, such as color codes. */
const escapes = new RegExp(`${String.fromCharCode(27)}\\[[0-9;?]*[A-Za-z]`, 'g');
/**
 * Unicode line and paragraph separators; bidirectional embeddings, overrides and isolates; and all control characters
 * other than tab and newline.
 */
const controls = /(?![\t\n])[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu;

/** Sanitizes user-supplied text by removing escape sequences and replacing control characters with U+FFFD. */
export function plainText(given: string): string {
  return given.replaceAll('\r\n', '\n').replace(escapes, '').replace(controls, '\ufffd');
}

/** Returns the line that names an error (the message without the stack trace), truncated to fit in a list. */
export function shortError(given: string): string {
  return errorLine(plainText(given)).slice(0, 300);
}
