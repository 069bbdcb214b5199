/** Adds `change` to the count of `key`, and returns the new count. A key whose count is 0 has no entry. */
export function addCount<K>(counts: Map<K, number>, key: K, change: number): number {
  const count = (counts.get(key) ?? 0) + change;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
  return count;
}
