/** Reads the table of awkward values, and lists the trips on which each value is sent. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../../scripts/support/programs.js';

export type Language = 'node' | 'python';
export type Way = 'arguments' | 'signal' | 'step' | 'result' | 'reply' | 'status' | 'output' | 'record';

/** The table's entry `fields` explains these. */
export interface Row {
  readonly name: string;
  readonly node?: string;
  readonly python?: string;
  readonly schema?: string;
  readonly annotation?: string;
  readonly foreign?: string;
  readonly inNode?: string;
  readonly inPython?: string;
  readonly unlisted?: string;
  readonly needsAnnotation?: boolean;
  readonly arrivesInResults?: boolean;
  readonly isLostInPython?: boolean;
  readonly isOnlyJson?: boolean;
  readonly cannotArrive?: boolean;
  readonly lostField?: string;
}

interface Table {
  readonly ways: Record<Way, { to: 'worker' | 'same worker' | 'client' | 'consumer'; types: Language[] }>;
  readonly notInPython: Record<string, string>;
  readonly values: readonly Row[];
}

export interface Trip {
  /** The name of the task, step or signal. */
  readonly key: string;
  readonly way: Way;
  /** With `typed`, each side that has a schema or an annotation for this way uses it. */
  readonly mode: 'bare' | 'typed' | 'codec';
  readonly from: Language | 'foreign';
  readonly to: Language;
  readonly client: Language;
  readonly worker: Language;
  /** What must arrive, as an expression of the receiver's language. */
  readonly expected: string;
}

/** What the receiver has got, or the error that has ended the trip. */
export interface Arrival {
  readonly isExpected?: boolean;
  readonly shown?: string;
  readonly error?: string;
}

/** The field that holds the value, and that an error must name. */
export const field = 'awkward';

export const tableFile: string = join(root, 'test', 'support', 'values', 'awkward-values.json');
export const table: Table = JSON.parse(readFileSync(tableFile, 'utf8'));

const languages = ['node', 'python'] as const;

/** True if the row has a type in this language, and the way applies it. */
export const hasType = (row: Row, way: Way, language: Language): boolean =>
  table.ways[way].types.includes(language) && (language === 'node' ? row.schema : row.annotation) !== undefined;

function expectedOf(row: Row, from: Trip['from'], to: Language, isTyped: boolean): string {
  const content = from === to ? row.unlisted : to === 'node' ? row.inNode : row.inPython;
  return (isTyped ? undefined : content) ?? row[to] ?? (to === 'node' ? 'null' : 'None');
}

export function tripsOf(row: Row): Trip[] {
  const trips: Trip[] = [];
  const index = table.values.indexOf(row);
  for (const way of Object.keys(table.ways) as Way[]) {
    const receiver = table.ways[way].to;
    const add = (mode: Trip['mode'], from: Trip['from'], to: Language): void => {
      const sender = from === 'foreign' ? to : from;
      const [client, worker] = receiver === 'worker' ? [sender, to] : [to, sender];
      const isKnown = row.arrivesInResults === true && from === to && (way === 'step' || way === 'result');
      const expected = expectedOf(row, from, to, isKnown || (mode === 'typed' && hasType(row, way, to)));
      trips.push({ key: `${way}_${from}_${to}_${mode}_${index}`, way, mode, from, to, client, worker, expected });
    };
    for (const from of languages.filter((each) => row[each] !== undefined)) {
      for (const to of receiver === 'same worker' ? [from] : languages) {
        const hasPython = from === 'python' || to === 'python';
        if (hasPython && way in table.notInPython) continue;
        add('bare', from, to);
        if (hasType(row, way, from) || hasType(row, way, to)) add('typed', from, to);
        if (!hasPython && way !== 'record') add('codec', from, to);
      }
    }
    if (way === 'record' && row.foreign !== undefined) add('bare', 'foreign', 'node');
  }
  return trips;
}
