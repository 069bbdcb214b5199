/** How a load process ends. Its parent's side is in load-process.ts and load-program.ts. */
import { endingSignals } from './interruption.js';

const leaveMsMax = 15_000;

/**
 * Ends this process at an uncaught error, which the parent reports, at a signal, and when the parent disconnects.
 * `leave` first removes what only this process can remove.
 */
export function endWithParent(leave?: () => Promise<unknown>): void {
  let isEnding = false;
  const end = async (failure?: string): Promise<void> => {
    if (isEnding) return;
    isEnding = true;
    setTimeout(() => process.exit(1), leaveMsMax);
    await Promise.allSettled([failure === undefined || report(failure), leave?.()]);
    process.exit(failure === undefined ? 0 : 1);
  };
  process.on('uncaughtException', (error) => void end(error.message));
  for (const event of ['disconnect', ...endingSignals]) process.on(event, () => void end());
  if (process.connected === false) void end();
}

function report(failure: string): Promise<unknown> {
  return new Promise((resolve) => {
    if (process.send === undefined) process.stderr.write(`${failure}\n`, resolve);
    else process.send({ loadFailure: failure }, resolve);
  });
}
