/** Warns of what JSON changes in a value, once for each place. */
import { BoundedMap } from '../base/bounded-map.js';
import type { Logger } from '../base/logger.js';
import { type Change, placeName } from '../base/value-changes.js';
import type { Clock } from '../runtime/clock.js';
import { type Loss, pathText } from './json-losses.js';

/** Names of steps and keys of objects can make new places without end. So only this many get a warning in each period. */
const periodPlacesMax = 50;
const periodMs = 600_000;
/** Beyond this many, the oldest place is forgotten. */
const placesMax = 1_000;

/** `what` names the value, in the plural. */
export const subjectOf = (what: string, processor = ''): string =>
  processor === '' ? what : `${what} of "${processor}"`;

/** Returns one message for each kind of loss. */
export function lossMessages(losses: readonly Loss[], subject: string): string[] {
  return Array.from(new Set(losses.map(({ kind }) => kind)), (kind) => {
    const found = losses
      .filter((loss) => loss.kind === kind)
      .map(({ name, path }) => (path.length === 0 ? name : `${name} at ${pathText(path)}`));
    return `${subject} contain ${found.join(', ')}. ${kind.advice}`;
  });
}

const namedPlacesMax = 5;

/** Says that a schema gives other values at these places in each parse. `what` names its input, in the plural. */
export function varyingText(what: string, processor: string, changes: readonly Change[]): string {
  const places = [...new Set(changes.map(({ path }) => placeName(path) || 'the whole value'))];
  const named = places.slice(0, namedPlacesMax).join(', ');
  const problem = `the schema for ${what} of "${processor}" gives another value for ${named} each time that it parses them`;
  const remedy =
    'pass the value yourself, generate it in a step, or make it the default of a field and use client.submit or client.signal, which store it';
  return `${problem}, so it changes within a run: ${remedy}`;
}

export class LossWarnings {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #logger: Pick<Logger, 'warn'>;
  readonly #warned = new BoundedMap<string, true>(placesMax, 'drop oldest');
  #periodEndMs = 0;
  #periodPlaces = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>, logger: Pick<Logger, 'warn'>) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Logs those of `losses` whose place has had no warning. */
  report(losses: readonly Loss[], subject: string, fields: object = {}): void {
    const fresh = losses.filter(({ name, path }) => this.#isNew(`${subject} ${name} ${pathText(path)}`));
    for (const message of lossMessages(fresh, subject)) this.#logger.warn(fields, message);
  }

  /** Logs a finished warning, such as one from another thread or process, unless it was given before. */
  relay(message: string): void {
    if (this.#isNew(message)) this.#logger.warn({}, message);
  }

  /** Texts that differ only in numbers or ids are the same place. */
  #isNew(text: string): boolean {
    const place = text.replace(/[\da-f-]{8,}|-?\d+/g, '');
    if (this.#warned.has(place)) return false;
    const now = this.#clock.monotonicMs();
    if (now >= this.#periodEndMs) {
      this.#periodPlaces = 0;
      this.#periodEndMs = now + periodMs;
    }
    if (++this.#periodPlaces > periodPlacesMax) return false;
    this.#warned.set(place, true);
    return true;
  }
}
