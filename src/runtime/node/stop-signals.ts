import { setTimeout } from './real-timers.js';
import { outsideScope } from './scope.js';

/** A signal to a process group arrives twice under `npm start`, because npm passes its own copy on. */
const echoMs = 100;

/** Calls `listener` for each SIGTERM or SIGINT. Returns a function that removes the handlers. */
export function onStopSignals(listener: (signal: string) => void): () => Promise<void> {
  const hasEchoes = process.env['npm_execpath'] !== undefined;
  const echoes = new Map<string, Promise<unknown>>();
  const handle = (signal: string): void => {
    if (echoes.has(signal)) return;
    if (hasEchoes)
      echoes.set(signal, new Promise((resolve) => setTimeout(() => resolve(echoes.delete(signal)), echoMs)));
    // Node.js calls all listeners of a signal in the scope that has added the first.
    outsideScope(() => listener(signal));
  };
  outsideScope(() => process.on('SIGTERM', handle).on('SIGINT', handle));
  return async () => {
    // Without a handler, an echo would end the process while it cleans up.
    await Promise.all(echoes.values());
    process.off('SIGTERM', handle).off('SIGINT', handle);
  };
}
