import { invalid } from './errors.js';

/** Removes the line end that `echo`, an editor or a YAML block has added to a secret. Spaces may belong to a password. */
export function withoutLineEnd(secret: string): string {
  return secret.replace(/(?<![\r\n])[\r\n]+$/, '');
}

/** Returns a variable without its line end, or undefined if it is empty. Throws INVALID if it has several lines. */
export function secretVariable(
  environment: Readonly<Record<string, string | undefined>>,
  name: string,
): string | undefined {
  const secret = withoutLineEnd(environment[name] ?? '');
  if (/[\r\n]/.test(secret)) throw invalid(`${name} has a line break before its end: put the value on one line`);
  return secret || undefined;
}

/**
 * Matches text that could be an access token:
 * - the text after `taskd://`, up to the next `@`, whitespace or delimiter;
 * - any other text directly before an `@` (`withoutTokens` keeps such a match if `isName` accepts it);
 * - text that begins like a JWT.
 */
const tokens = /(?<=taskd:\/\/)(?!: )[^\s"';,)@]+|(?<![^\s"'/@])[^\s"'/@]+(?=@)|\beyJ[\w.-]{16,}/gi;

/** Matches `@` followed by a host name, unless a port follows the host name. */
const plainHost = /^@[\p{L}\p{N}][\p{L}\p{N}_.-]*(?![\p{L}\p{N}_.-]|:\d)/u;
/** Longest text that counts as a user name. Tokens are much longer: the signature alone has 86 characters. */
const nameLengthMax = 64;
const hostLengthMax = 255;

/**
 * Replaces each token in `text` by `…`. Use this for error messages that quote user input, which may contain a
 * misplaced or malformed connection string.
 */
export function withoutTokens(text: string): string {
  return text.replace(tokens, (found: string, at: number) => (isName(text, found, at) ? found : '…'));
}

/**
 * True if `found` is a user name, such as `ann` in the worker id or mail address `ann@web1`. False if `found` looks
 * like a token or follows the `//` of a URL, or if the host after the `@` has a port.
 */
function isName(text: string, found: string, at: number): boolean {
  if (found.length > nameLengthMax || /:|eyJ/.test(found) || text.endsWith('//', at)) return false;
  const end = at + found.length;
  return plainHost.test(text.slice(end, end + hostLengthMax + 3));
}
