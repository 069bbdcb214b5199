/**
 * Counts work instead of timing it: the blocks of taskd's code that V8 executes, and the size of what the built-in functions
 * go through. It changes globals, so it needs a thread of its own. Only code that is loaded afterwards is counted.
 */
import { Session } from 'node:inspector/promises';

const session = new Session();
session.connect();
await session.post('Profiler.enable');
await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true });

let builtInWork = 0;

function charge(holder: object, name: PropertyKey, sizeOf: (self: never, given: never, result: never) => number): void {
  const apply = (original: () => unknown, self: never, given: never[]): unknown => {
    const result = Reflect.apply(original, self, given) as never;
    builtInWork += sizeOf(self, given[0]!, result);
    return result;
  };
  Reflect.set(holder, name, new Proxy(Reflect.get(holder, name), { apply }));
}

const lengthOf = (sized: { length?: number } | undefined): number => sized?.length ?? 0;
const { stringify } = JSON;
charge(JSON, 'parse', (_, text) => lengthOf(text));
charge(JSON, 'stringify', (_, __, text) => lengthOf(text));
charge(globalThis, 'structuredClone', (_, value) => stringify(value, (_, v) => (typeof v === 'bigint' ? 0 : v)).length);
for (const name of ['keys', 'entries', 'values']) charge(Object, name, (_, __, list) => lengthOf(list));
charge(Reflect, 'ownKeys', (_, __, list) => lengthOf(list));
// The iterator serves spreading.
for (const name of [Symbol.iterator, 'includes', 'indexOf', 'join']) charge(Array.prototype, name, lengthOf);
charge(Array.prototype, 'slice', (_, __, list) => lengthOf(list));
charge(String.prototype, 'split', lengthOf);

/** Returns the work since the last call. */
export async function takeWork(): Promise<number> {
  let work = builtInWork;
  const { result } = await session.post('Profiler.takePreciseCoverage');
  for (const { url, functions } of result) {
    if (!url.includes('/build/src/')) continue;
    for (const { ranges } of functions) for (const { count } of ranges) work += count;
  }
  builtInWork = 0;
  return work;
}
