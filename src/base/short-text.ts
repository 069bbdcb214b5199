/** Up to this length, a loop converts a text faster than a call of Node.js's native code. */
export const shortTextMax = 48;

/** One list of character codes for each length. */
const codeLists = Array.from({ length: shortTextMax + 1 }, (_, length) => Array.from({ length }, () => 0));

/** Decodes a few ASCII bytes into a flat string (see `flatText`). Returns undefined for other or more bytes. */
export function shortText(bytes: Uint8Array, start: number, end: number): string | undefined {
  const length = end - start;
  if (length > shortTextMax) return undefined;
  const codes = codeLists[length]!;
  let all = 0;
  for (let i = 0; i < length; i++) all |= codes[i] = bytes[start + i]!;
  return all < 128 ? String.fromCharCode.apply(undefined, codes) : undefined;
}
