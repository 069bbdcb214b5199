/**
 * Matches text that may be an access token:
 * - the text between `taskd://` and the next `@`;
 * - any other text directly before an `@`;
 * - text that begins like a JWT.
 */
const tokens = /(?<=taskd:\/\/)(?!: )[^\s"';,)@]+|(?<![^\s"'/@])[^\s"'/@]+(?=@)|\beyJ[\w.-]{16,}/gi;

/**
 * Replaces each token in `text` by `…`. Use this for error messages that quote user input, which may contain a
 * misplaced or malformed connection string.
 */
export function withoutTokens(text: string): string {
  return text.replace(tokens, '…');
}
