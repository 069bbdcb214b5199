/** Finds the parts of a value whose content JSON drops without an error, and warns of them. */

import type { Logger } from '../base/logger.js';
import type { Clock } from '../runtime/clock.js';

/** Maximum number of paths in one warning. */
const lossesMax = 5;
/** A getter could return new objects without end. */
const depthMax = 200;
/** In each period, a place gets one warning, and at most `placesMax` places get one. */
const periodMs = 600_000;
const placesMax = 50;

interface Loss {
  readonly kind: string;
  path: string;
}

/** Adds the losses in `value`, with paths that are relative to it. Allocates nothing if there are none. */
function search(value: object | number, losses: Loss[], depth: number): void {
  if (typeof value === 'number') {
    losses.push({ kind: String(value), path: '' });
    return;
  }
  if (depth > depthMax || typeof (value as { toJSON?: unknown }).toJSON === 'function') return;
  if (Array.isArray(value)) {
    for (let i = 0; i < value.length; i++) if (isSuspect(value[i])) searchAt(i, value[i], losses, depth);
    return;
  }
  // Unlike `instanceof`, the tag also works for a value from another realm.
  const tag = (value as Map<unknown, unknown>)[Symbol.toStringTag];
  if (tag === 'Map' || tag === 'Set') losses.push({ kind: `a ${tag}`, path: '' });
  for (const key in value) {
    const field = (value as Record<string, unknown>)[key];
    if (isSuspect(field) && Object.hasOwn(value, key)) searchAt(key, field, losses, depth);
  }
}

function isSuspect(value: unknown): value is object | number {
  return typeof value === 'object' ? value !== null : typeof value === 'number' && !Number.isFinite(value);
}

function searchAt(key: string | number, value: object | number, losses: Loss[], depth: number): void {
  const known = losses.length;
  if (known >= lossesMax) return;
  search(value, losses, depth + 1);
  for (let i = known; i < losses.length; i++) losses[i]!.path = segmentOf(key) + losses[i]!.path;
}

function segmentOf(key: string | number): string {
  if (typeof key === 'number') return `[${key}]`;
  return /^[A-Za-z_$][\w$]{0,99}$/.test(key) ? `.${key}` : `[${JSON.stringify(key.slice(0, 100))}]`;
}

export class LossWarnings {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #logger: Pick<Logger, 'warn'>;
  readonly #warned = new Set<string>();
  #periodEndMs = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>, logger: Pick<Logger, 'warn'>) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** `json` is the text of `value`. Each loss appears there as `{}` or `null`, so most values need no search. */
  check(value: unknown, json: string, what: string, processor = ''): void {
    // `includes` stops at each occurrence of the first letter, and "u" is much rarer than "n".
    if (!isSuspect(value) || !(json.includes('{}') || json.includes('ull'))) return;
    const losses: Loss[] = [];
    try {
      search(value, losses, 0);
    } catch {
      // A getter has thrown. The value is encoded already, so that must not fail it.
    }
    if (losses.length === 0) return;
    const found = losses.map(({ kind, path }) => (path === '' ? kind : `${kind} at ${path.replace(/^\./, '')}`));
    const subject = processor === '' ? what : `${what} of "${processor}"`;
    this.warn(
      `${subject} contain ${found.join(', ')}. JSON stores a Map or Set as {}, and NaN or Infinity as null: use plain objects, arrays and finite numbers, or set a codec`,
    );
  }

  /** Logs the warning, unless it differs from a recent one only in numbers or ids. */
  warn(message: string): void {
    const now = this.#clock.monotonicMs();
    if (now >= this.#periodEndMs) {
      this.#warned.clear();
      this.#periodEndMs = now + periodMs;
    }
    const place = message.replace(/[\da-f-]{8,}|\d+/g, '');
    if (this.#warned.has(place) || this.#warned.size >= placesMax) return;
    this.#warned.add(place);
    this.#logger.warn({}, message);
  }
}
