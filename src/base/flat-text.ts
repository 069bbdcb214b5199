/**
 * Returns a copy of a text that is in one piece. V8 keeps a text that was built by appending as a tree of its pieces,
 * which takes several times the memory. The text must have no lone surrogates.
 */
export function flatText(text: string): string {
  return Buffer.from(text).toString();
}
