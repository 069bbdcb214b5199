/** Calls `callback` when all promise continuations have run, also those that they cause, and before any timer or I/O. */
export function afterMicrotasks(callback: () => void): void {
  // Node.js takes the next tick only when the queue of microtasks is empty.
  queueMicrotask(() => process.nextTick(callback));
}
