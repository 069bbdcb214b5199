/** The text of dates. Dates are by far the most common type, so a payload that has no other needn't list their places. */
// biome-ignore-all lint/style/noRestrictedGlobals: a date here is a user's value, and not the time

/** The types which say that each string that `looksLikeDate` is one. */
export const datesTypes = '"dates"';

/** True for what `isoText` gives for the years up to 9999. */
export const looksLikeDate = (text: string): boolean => text.length === 24 && text[10] === 'T' && text[23] === 'Z';

const padded = (length: number): string[] =>
  Array.from({ length: 10 ** length }, (_, i) => String(i).padStart(length, '0'));
const [two, three] = [padded(2), padded(3)];

/** Like `Date.prototype.toJSON`, which takes three times as long. */
export function isoText(date: Date): string | null {
  const year = date.getUTCFullYear();
  if (!(year >= 1_000 && year <= 9_999)) return Number.isNaN(year) ? null : Date.prototype.toISOString.call(date);
  const day = `${year}-${two[date.getUTCMonth() + 1]}-${two[date.getUTCDate()]}`;
  const time = `${two[date.getUTCHours()]}:${two[date.getUTCMinutes()]}:${two[date.getUTCSeconds()]}`;
  return `${day}T${time}.${three[date.getUTCMilliseconds()]}Z`;
}

/** Applies `datesTypes`. Changes `json` in place. */
export function withDates(json: unknown): unknown {
  if (typeof json === 'string') {
    const ms = looksLikeDate(json) ? Date.parse(json) : Number.NaN;
    return Number.isNaN(ms) ? json : new Date(ms);
  }
  if (typeof json !== 'object' || json === null) return json;
  const members = json as Record<string | number, unknown>;
  for (const key of Array.isArray(json) ? json.keys() : Object.keys(json)) {
    const value = withDates(members[key]);
    if (value instanceof Date) members[key] = value;
  }
  return json;
}
