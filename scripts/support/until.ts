import { setTimeout as sleep } from 'node:timers/promises';

/** Polls until `isTrue` returns true, and resolves with the time that took. An error counts as false. */
export async function until(what: string, isTrue: () => boolean | Promise<boolean>, msMax = 120_000): Promise<number> {
  const beganMs = performance.now();
  let lastError = '';
  for (; performance.now() - beganMs < msMax; await sleep(100)) {
    try {
      if (await isTrue()) return Math.round(performance.now() - beganMs);
    } catch (error) {
      lastError = `; the last error was ${error}`;
    }
  }
  throw new Error(`waited ${msMax / 1_000} s in vain until ${what}${lastError}`);
}
