/** Returns the highest cap on each size under which the sizes add up to at most `total`. Infinite if they need none. */
export function equalCap(sizes: readonly number[], total: number): number {
  let left = total;
  for (const [i, size] of Float64Array.from(sizes).sort().entries()) {
    const cap = Math.floor(left / (sizes.length - i));
    if (size > cap) return cap;
    left -= size;
  }
  return Number.POSITIVE_INFINITY;
}
