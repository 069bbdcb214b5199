/**
 * Calls `work` for each item, at most `max` at a time. If a call fails, starts no more calls, waits for those that are
 * still running, and then rejects.
 */
export async function inParallel<T>(
  items: readonly T[],
  max: number,
  work: (item: T, index: number) => Promise<void>,
): Promise<void> {
  let next = 0;
  const loop = async (): Promise<void> => {
    try {
      while (next < items.length) await work(items[next]!, next++);
    } catch (error) {
      next = items.length;
      throw error;
    }
  };
  for (const outcome of await Promise.allSettled(Array.from({ length: Math.min(max, items.length) }, loop))) {
    if (outcome.status === 'rejected') throw outcome.reason;
  }
}
