import { isSafeNumber, LosslessNumber, parse } from 'lossless-json';
import { jsonText, losslessValue } from '../../text/json.js';
import { HttpProblem } from './problems.js';

/** Parses the JSON of a request without rounding its numbers. `what` names the text in the error message. */
export function parseJsonBody(text: string, what: string): unknown {
  try {
    const value = parse(text, null, parseNumber);
    keepPayloadNumbers(value, () => losslessValue(text));
    // Throws if the value is nested too deeply to be serialised.
    jsonText(value);
    return value;
  } catch (error) {
    const why = error instanceof RangeError ? 'it is nested too deeply' : (error as Error).message;
    throw new HttpProblem(400, 'INVALID', `${what} is not JSON that taskd can read: ${why}`);
  }
}

/** Parses a JSON number. If a JavaScript number can't represent it exactly, keeps its text in a `LosslessNumber`. */
const parseNumber = (text: string): unknown => (isSafeNumber(text) ? Number(text) : new LosslessNumber(text));

/**
 * Preserves the original text of numbers in `arguments`, `items`, `result` and `value`, of the body and of each of its
 * `runs`. Otherwise 10.0 would become 10, and a program in most other languages would read it as an integer instead of
 * a float. `exact` returns the body with the text of all numbers.
 */
function keepPayloadNumbers(body: unknown, exact: () => unknown): void {
  if (typeof body !== 'object' || body === null) return;
  for (const name of ['arguments', 'items', 'result', 'value']) {
    if (name in body) Reflect.set(body, name, Reflect.get(exact() as object, name));
  }
  if (!('runs' in body) || !Array.isArray(body.runs)) return;
  const { runs } = exact() as { runs: unknown[] };
  for (const [i, run] of body.runs.entries()) keepPayloadNumbers(run, () => runs[i]);
}
