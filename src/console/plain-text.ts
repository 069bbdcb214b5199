/** Colors and other escape sequences of terminals. */
const escapes = new RegExp(`${String.fromCharCode(27)}\\[[0-9;?]*[A-Za-z]`, 'g');
/** Control characters except tabs and line breaks, and characters that change the direction of text. */
const controls = /(?![\t\n])[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu;

/** Returns a user's text without anything that a terminal would execute. */
export function plainText(given: string): string {
  return given.replaceAll('\r\n', '\n').replace(escapes, '').replace(controls, '\ufffd');
}

/** The message of an error without its stack, short enough for a list. */
export function firstLine(given: string): string {
  return plainText(given.slice(0, 300)).split('\n', 1)[0]!;
}
