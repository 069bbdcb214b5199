/** How a benchmark and its flags are declared. */

export type Systems = 'Linux' | 'Linux or macOS';

/** What may follow a flag. */
export interface Value {
  /** Stands for the value in the help. */
  readonly placeholder: string;
  /** Completes the sentence "--flag needs …". */
  readonly expected: string;
  readonly isOptional?: boolean;
  accepts(text: string): boolean;
}

export interface Flag {
  readonly help: string;
  /** Absent for a switch. */
  readonly value?: Value;
  readonly default?: number | string;
  /** The flag is read only together with this one, such as `kafka` or `role scheduler`, which is declared before it. */
  readonly onlyWith?: string;
  /** The flag is not read together with any of these, which are declared before it. */
  readonly notWith?: readonly string[];
  readonly needs?: Systems;
}

export type Flags = Readonly<Record<string, Flag>>;

export interface Benchmark {
  readonly summary: string;
  readonly needs?: Systems;
  /** The benchmark gets no other flags. */
  readonly flags: Flags;
}

function numeric(expected: string, isValid: (value: number) => boolean): Value {
  return { placeholder: 'N', expected, accepts: (given) => given.trim() !== '' && isValid(Number(given)) };
}

export const count: Value = numeric('a whole number above 0', (n) => Number.isSafeInteger(n) && n > 0);
export const countOrZero: Value = numeric('a whole number, at least 0', (n) => Number.isSafeInteger(n) && n >= 0);
export const amount: Value = numeric('a number above 0', (n) => Number.isFinite(n) && n > 0);
export const amountOrZero: Value = numeric('a number, at least 0', (n) => Number.isFinite(n) && n >= 0);
export const optionalCount: Value = { ...count, placeholder: '[N]', isOptional: true };

export function text(placeholder: string, expected: string): Value {
  return { placeholder, expected, accepts: () => true };
}

export function oneOf(...choices: string[]): Value {
  return {
    placeholder: choices.join('|'),
    expected: choices.join(' or '),
    accepts: (given) => choices.includes(given),
  };
}

export function listOf({ placeholder, expected, accepts }: Value): Value {
  return {
    placeholder: `${placeholder},...`,
    expected: `${expected}, or several with commas between them`,
    accepts: (given) => given.split(',').every(accepts),
  };
}
