/**
 * Reads iCalendar (RFC 5545) into components with line numbers. ical.js parses each property. Its parser for whole
 * files reports no lines, and doesn't check that an END matches its BEGIN.
 */
import { createRequire } from 'node:module';
import type Ical from 'ical.js';
import { InputError } from '../../../text/input-error.js';
import { daysFromCivil, daysInMonth } from '../../../timer/civil-date.js';

export interface Property {
  /** In upper case. */
  readonly name: string;
  readonly parameters: { readonly tzid?: string; readonly range?: string };
  readonly value: string;
  readonly line: number;
}

export interface Component {
  readonly name: string;
  readonly line: number;
  readonly properties: Property[];
  readonly children: Component[];
}

export const allOf = ({ properties }: Component, name: string): Property[] =>
  properties.filter((each) => each.name === name);
export const firstOf = (component: Component, name: string): Property | undefined => allOf(component, name)[0];
export const has = (component: Component, name: string, value: string): boolean =>
  firstOf(component, name)?.value.toUpperCase() === value;
export const unescaped = (text: string): string =>
  text.replace(/\\([,;\\n])/gi, (_, sign) => (/n/i.test(sign) ? '\n' : sign));
export const textOf = (component: Component, name: string): string => unescaped(firstOf(component, name)?.value ?? '');

/** Thrown for an event that is invalid, or that can't be expressed as whole days. */
export class Unsupported extends Error {
  readonly line: number;

  constructor({ line }: { readonly line: number }, message: string) {
    super(message);
    this.line = line;
  }
}

/** Returns the top-level components. On a syntax error, throws an `InputError` with the line number. */
export function parseComponents(text: string, path: string): Component[] {
  // Loaded here, so that other commands start without it.
  const ical: typeof Ical = createRequire(import.meta.url)('ical.js');
  const root: Component = { name: '', line: 0, properties: [], children: [] };
  const open = [root];
  for (const { content, line } of unfolded(text)) {
    const property = propertyOf(ical, content, line);
    const parent = open.at(-1)!;
    const invalid = (problem: string): Error => new InputError(`${path}:${line} is not valid iCalendar: ${problem}`);
    if (property === undefined) throw invalid('expected NAME:VALUE; a continuation line must start with a space');
    const name = property.value.toUpperCase();
    if (parent === root && (property.name !== 'BEGIN' || name !== 'VCALENDAR')) {
      throw invalid('this line is outside of BEGIN:VCALENDAR and END:VCALENDAR; remove it');
    }
    if (property.name === 'BEGIN') {
      open.push({ name, line, properties: [], children: [] });
      parent.children.push(open.at(-1)!);
    } else if (property.name !== 'END') {
      parent.properties.push(property);
    } else if (open.pop()!.name !== name) {
      throw invalid(`expected END:${parent.name} for line ${parent.line}`);
    }
  }
  const { name, line } = open.at(-1)!;
  if (open.length === 1) return root.children;
  throw new InputError(`${path}:${line}: BEGIN:${name} has no END, so the file is cut off: export it again`);
}

function unfolded(text: string): { content: string; readonly line: number }[] {
  const lines: { content: string; readonly line: number }[] = [];
  for (const [index, content] of text.split('\n').entries()) {
    if (/^[ \t]/.test(content) && lines.length > 0) lines.at(-1)!.content += content.slice(1);
    else if (content.trim() !== '') lines.push({ content, line: index + 1 });
  }
  return lines;
}

/** Maximum length of a property's name and parameters. The time to parse them grows with the square of it. */
const headLengthMax = 65_536;
/** Keeps values as they are written. By default, ical.js would reformat a date without checking it. */
const verbatim = { value: {}, param: {}, property: {} } as Parameters<typeof Ical.parse.property>[1];

function propertyOf({ parse }: typeof Ical, content: string, line: number): Property | undefined {
  // With the prefix, BEGIN and END are ordinary properties. ical.js refuses or misreads parameters without a value,
  // which vCalendar and careless exporters write.
  const head = /^(?:"[^"]*"|[^":])*/.exec(content.slice(0, headLengthMax))![0];
  const kept = head.trimStart().replace(/("[^"]*")|;(?![\w-]+=)(?:"[^"]*"|[^;"])*/g, '$1');
  const text = `x${kept}${content.slice(head.length)}`;
  try {
    const [name, parameters, , start] = parse.property(text.slice(0, headLengthMax), verbatim);
    const value = (start + text.slice(headLengthMax)).trim();
    // A stray quote would hide a parameter such as TZID.
    const isValid = /^x[\w-]+$/.test(name) && !Object.keys(parameters).join().includes('"');
    return isValid ? { name: name.slice(1).toUpperCase(), parameters, value, line } : undefined;
  } catch {
    return undefined;
  }
}

/** A DATE or DATE-TIME value as written in the file, without time zone conversion. */
export interface DateValue {
  /** Days since 1970. */
  readonly day: number;
  /** Seconds since midnight; undefined for a DATE. */
  readonly seconds: number | undefined;
  readonly isUtc: boolean;
}

/** Parses `text`, which is the value of `property` or a part of it. */
export function dateValue(property: Property, text: string = property.value): DateValue {
  const match = /^([1-9]\d{3})(\d\d)(\d\d)(?:T(\d\d)(\d\d)(\d\d)(Z)?)?$/i.exec(text.trim());
  const [year = 0, month = 0, day = 0, hour = 0, minute = 0, second = 0] = match?.slice(1, 7).map(Number) ?? [];
  if (match === null || month < 1 || month > 12 || day < 1 || day > daysInMonth(year, month)) {
    throw new Unsupported(property, `${property.name} has "${text.slice(0, 40)}", which is not a date like 20301231`);
  }
  return {
    day: daysFromCivil(year, month, day),
    seconds: match[4] === undefined ? undefined : hour * 3_600 + minute * 60 + second,
    isUtc: match[7] !== undefined,
  };
}
