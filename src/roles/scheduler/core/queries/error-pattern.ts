/** Reduces an error to what its repetitions have in common. */

const patternLengthMax = 300;
const weekday = '(?:Mon|Tues?|Wed(?:nes)?|Thu(?:rs)?|Fri|Sat(?:ur)?|Sun)(?:day)?';
const month =
  '(?:Jan(?:uary)?|Feb(?:ruary)?|Mar(?:ch)?|Apr(?:il)?|May|June?|July?|Aug(?:ust)?|Sep(?:tember)?|Oct(?:ober)?|Nov(?:ember)?|Dec(?:ember)?)';

const address = /[\w.+-]{1,64}@[\w-]+(?:\.[\w-]+)+/g;
const dayName = new RegExp(`\\b(?:${weekday},? +)?${month}\\b(?=,?[ -]+\\d)|\\b${weekday}\\b(?=,? +\\d)`, 'g');
const isoTime = /\d{4}-\d\d-\d\dT[\d:.]+Z?/g;
const uuid = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/gi;
/** A long word, with an optional prefix as in `cus_NffrFeUfNV2Hib`. */
const longWord = /\b([a-z]{2,8}_)?([\w-]{12,})/g;
const word = /[a-z\d]+/gi;
const hex = /^(?:0x[\da-f]+|(?=.*\d)[\da-f]{4,}|[\da-f]{7,})$/i;
const unit = /# ?(?:[nuµm]?s|[mhd]|min|(?:milli)?seconds?|minutes?|hours?|days?|[kKMGT]i?B|bytes?|[AP]M)\b/g;
/** Numbers that belong together, as in a date, a decimal or an IP address. */
const numbers = /-?#(?:[-+:.,/_ ]{0,3}#)*/g;
/** As in `HTTP 404`, `HTTP/1.1 503`, `status code 429` or `"statusCode":500`. */
const statusCode =
  /\b(?:HTTP(?:\/[\d.]{1,3})?(?: ?error)?|status(?:[ _]?code)?|answered(?: with)?)[ :="(]{1,4}([1-5]\d\d)\b(?!\.\d)/i;
/** As in `exit code 1`, `exit status 2` or `exited with code 137`. */
const exitCode = /\bexit(?:ed)?(?: with)?(?:[ _]?(?:code|status))?[ :="(]{1,4}(-?\d{1,10})\b/i;

/**
 * Replaces ids, numbers and times with `#`. `order 17 timed out after 1.5 s` becomes `order # timed out after #`.
 * The first status code and the first exit code are appended, because they tell causes apart.
 *
 * The ids of failure groups are made from the result. If it changes, saved links to groups find nothing.
 */
export function errorPattern(error: string): string {
  const codes = [statusCode, exitCode].flatMap((code) => code.exec(error)?.[1] ?? []);
  const text = (error.includes('@') ? error.replace(address, '#') : error)
    .replace(/\s+/g, ' ')
    .replace(dayName, '#')
    .replace(isoTime, '#')
    .replace(uuid, '#')
    .replace(longWord, (whole, prefix = '', rest: string) => (isRandom(rest) ? `${prefix}#` : whole))
    .replace(word, withoutNumbers)
    .replace(unit, '#')
    .replace(numbers, '#')
    .trim()
    .slice(0, patternLengthMax);
  return [text, ...codes].join(' ');
}

/** Names in camel case have far fewer capitals than random letters have. */
function isRandom(text: string): boolean {
  return /[a-z]/.test(text) && /[A-Z]/.test(text) && 3 * text.replace(/[^A-Z\d]/g, '').length >= text.length;
}

/** Keeps the letters of a short name such as `db1`, and the whole name of an error class. */
function withoutNumbers(text: string): string {
  if (hex.test(text)) return '#';
  if (!/\d/.test(text) || /(?:Error|Exception)$/.test(text)) return text;
  const isName = /^(?:[a-z]+\d+|\d+[a-z]+)$/i.test(text) && text.replace(/\d/g, '').length < 12;
  return isName ? text.replace(/\d+/, '#') : '#';
}
