/** The thread of `model/values/reader-fuzz.test.ts`. It posts the problems that it has found. */
import { parentPort } from 'node:worker_threads';
import { cases } from '../cases.js';
import fc from '../seeded-check.js';
import type { Input } from './inputs.js';
import { takeWork } from './work.js';

const { damagedInputs, names, parts, products, shapes } = await import('./inputs.js');
const { isRefusal, readers } = await import('./readers.js');

const problems = new Set<string>();
const shown = (input: Input): string => JSON.stringify(input).slice(0, 300);

function read(reader: string, input: Input): void {
  try {
    readers[reader]!(input);
  } catch (error) {
    if (!isRefusal(error)) problems.add(`${reader} throws ${error} for ${shown(input)}`);
  }
}

async function workOn(reader: string, input: Input): Promise<number> {
  await takeWork();
  read(reader, input);
  return takeWork();
}

/** Draws shapes with their names, parts and readers. */
const drawn = (all: object, count: number): Promise<[string, string, string, string][]> =>
  fc.sample(
    fc.noBias(
      fc.tuple(...[Object.keys(all), names, parts, Object.keys(readers)].map((list) => fc.constantFrom(...list))),
    ),
    { numRuns: count },
  ) as never;

for (const input of await damagedInputs(cases(400))) for (const reader in readers) read(reader, input);

for (const [shape, name, part, reader] of await drawn(shapes, cases(400))) {
  const sized = (n: number): Input => shapes[shape]!(n, name, part);
  const growth = (await workOn(reader, sized(440))) / (await workOn(reader, sized(110)));
  if (growth > 8)
    problems.add(`${reader}: 4 times ${shape} (${name}, ${part}) are ${Math.round(growth)} times the work`);
  // This overflows the stack.
  if (shape.includes('names')) read(reader, sized(6_000));
}

/** The square of the size would be 400,000,000. */
const productWorkMax = 150_000_000;
for (const [shape, name, part, reader] of await drawn(products, cases(10))) {
  const work = await workOn(reader, products[shape]!(20_000, name, part));
  if (work > productWorkMax) problems.add(`${reader}: ${shape} (${name}, ${part}) are ${work} units of work`);
}

parentPort!.postMessage([...problems]);
