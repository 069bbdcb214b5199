type Handler = (reason: unknown) => void;

/**
 * Passes all unhandled rejections of this process to `handler`. The existing listeners are suspended until the returned
 * function is called. The simulator uses this to fail a simulation on an unhandled rejection.
 */
export function captureUnhandled(handler: Handler): () => void {
  const before = process.listeners('unhandledRejection');
  process.removeAllListeners('unhandledRejection');
  process.on('unhandledRejection', handler);
  return () => {
    process.off('unhandledRejection', handler);
    for (const listener of before) process.on('unhandledRejection', listener);
  };
}
