import { LosslessNumber, parse, stringify } from 'lossless-json';

/** Parses JSON. Numbers that JavaScript would write differently, such as 10.0 or very large ones, keep their text. */
export function parseJson(text: string): unknown {
  return parse(text, null, (digits) =>
    String(Number(digits)) === digits ? Number(digits) : new LosslessNumber(digits),
  );
}

export function jsonText(value: unknown, indent?: number): string {
  return stringify(value, null, indent) ?? 'null';
}
