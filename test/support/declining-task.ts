/** A task whose step fails with a listed error, in the worker's thread, another thread, or a process. */
import { type DeclaredTask, task } from '../../src/worker/worker.js';

export class CardDeclined extends Error {
  readonly at: Date = new Date(5);
}

function chargeTheCard(): never {
  throw new CardDeclined('no funds');
}

const declining = (runIn: 'inline' | 'thread' | 'process'): DeclaredTask<{ hasRetry: boolean }> =>
  task({
    app: 'shop',
    name: runIn,
    classes: { Declined: CardDeclined },
    retry: { attemptsMax: 2, delaysMs: [1] },
    ...(runIn !== 'inline' && { runIn, file: import.meta.url }),
    async run({ hasRetry }: { hasRetry: boolean }, { step }) {
      await step('reserve', () => {}, { undo: chargeTheCard, undoRetry: { attemptsMax: 1 } });
      await step('charge', chargeTheCard, hasRetry ? { retry: { attemptsMax: 1 } } : {});
    },
  });

export const inline: DeclaredTask<{ hasRetry: boolean }> = declining('inline');
export const inThread: DeclaredTask<{ hasRetry: boolean }> = declining('thread');
export const inProcess: DeclaredTask<{ hasRetry: boolean }> = declining('process');
