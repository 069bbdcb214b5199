/** Finds out which items of an edited array are the old ones, in linear time. */
import type { ValueIds } from './value-ids.js';

const none = -1;

/**
 * Returns the index in `before` of each item of `now`, or -1 for a new one. An item is an old one if it is equal to it, or
 * else if it has the most fields that only that one had, or else if it has taken its place.
 */
export function matchedItems(before: readonly unknown[], now: readonly unknown[], ids: ValueIds): number[] {
  const origins = equalItems(
    before.map((item) => ids.of(item)),
    now.map((item) => ids.of(item)),
  );
  const owners = new Map<string, number>();
  const fieldsOf = (item: unknown): string[] =>
    typeof item === 'object' && item !== null
      ? Object.entries(item).map(([key, value]) => `${ids.of(value)} ${ids.of(key)}`)
      : [];
  for (const [index, item] of before.entries()) {
    for (const field of fieldsOf(item)) owners.set(field, owners.has(field) ? none : index);
  }
  const moved = new Set(origins);
  for (const [index, item] of now.entries()) {
    if (origins[index] !== none) continue;
    // An old item that is still there unchanged wasn't edited into this one.
    origins[index] = mostFrequent(
      fieldsOf(item)
        .map((field) => owners.get(field) ?? none)
        .filter((owner) => owner !== none && !moved.has(owner)),
    );
  }
  fillPlaces(origins, before.length);
  return origins;
}

/** Of several equal items, those at the start and at the end have stayed, and the others keep their order. */
function equalItems(before: readonly number[], now: readonly number[]): number[] {
  const origins: number[] = Array(now.length).fill(none);
  let [start, end, oldEnd] = [0, now.length, before.length];
  for (; start < end && start < oldEnd && before[start] === now[start]; start++) origins[start] = start;
  while (start < end && start < oldEnd && before[oldEnd - 1] === now[end - 1]) origins[--end] = --oldEnd;
  const places = new Map<number, number[]>();
  for (let i = oldEnd - 1; i >= start; i--) places.get(before[i]!)?.push(i) ?? places.set(before[i]!, [i]);
  for (let i = start; i < end; i++) origins[i] = places.get(now[i]!)?.pop() ?? none;
  return origins;
}

function mostFrequent(indexes: readonly number[]): number {
  const counts = new Map<number, number>();
  let best = none;
  for (const index of indexes) {
    counts.set(index, (counts.get(index) ?? 0) + 1);
    if (counts.get(index)! > (counts.get(best) ?? 0)) best = index;
  }
  return best;
}

/** A series of unknown items is an edit of the old items that followed the same neighbour, if it has their number. */
function fillPlaces(origins: number[], oldLength: number): void {
  const taken = new Set(origins);
  for (let start = 0, end = 0; start < origins.length; start = end + 1) {
    for (end = start; origins[end] === none;) end++;
    const from = start === 0 ? 0 : origins[start - 1]! + 1;
    let to = from;
    while (to < oldLength && !taken.has(to) && to - from <= end - start) to++;
    if (to - from === end - start) for (let i = start; i < end; i++) origins[i] = from + i - start;
  }
}
