/**
 * The folders `chats-*`, which are there since 0.6.0, have the state of replay rules 31 to 36: values with types, work
 * that children and parts leave, held runs, conversations, the schedules of tasks, and versions. They also have a group's
 * attempts and audit trail. scripts/release-folders/chats.ts writes them, and released-chats.long.test.ts checks them.
 */
import { z } from 'zod';
import type { DeclaredTask, WorkerOptions } from '../../src/worker/worker.js';
import type { Effect, Program } from './released-declared.js';
import { times } from './released-folders.js';

/** Both apps have the same runs. The first one's are in a checkpoint, the second one's in the log after it. */
export const chatApps = ['early-chats', 'late-chats'] as const;

/** When two jobs fire, and a record's retry is due. That is after the kill, and before the test's start. */
export const chatsDueMs: number = times.killedMs + 300_000;
const cronOfDue = '5 9 3 3 *';

/** A value whose JSON lacks its types. */
export const typed: object = { at: new Date(0), cents: 2n ** 70n, sizes: new Map([[1, new Set(['S'])]]) };
/** The same, but so large that it is stored as an artifact. */
export const largeTyped: object = { ...typed, text: 'x'.repeat(70_000) };

type Processors = NonNullable<WorkerOptions['processors']>;

export function chatFlows({ author, effect }: Program): Processors {
  return {
    keep: async (args, { step, waitFor }) => {
      const stored = await step('load', () => (author === 'old' ? typed : 'repeated'));
      await waitFor('go');
      return [args, stored, (await waitFor('parcel'))?.value];
    },

    journey: async ({ name, keep }, { step, call, waitFor }) => {
      await step('seat', () => {}, { undo: () => effect(name, 'free the seat') });
      await call('hotel', { processor: 'hotel', arguments: name, keep });
      await waitFor('paid');
    },
    hotel: (name, { step }) => step('room', () => effect(name, 'book'), { undo: () => effect(name, 'release') }),
    page: ({ name, page }) => effect(name, `print ${page}`),
    bind: (_args, { parts }) => parts,

    approve: async (_args, { waitFor }) => {
      const answers: unknown[] = [];
      for (const about of ['rent', 'car']) answers.push((await waitFor('approval', { about }))?.value);
      return answers;
    },
    race: async (_args, { call, waitFor }) => {
      const answer = call('answer', { processor: 'agent' });
      const stop = waitFor('stop');
      await Promise.race([answer, stop]);
      const wereStopped = await Promise.all([answer.cancel(), stop.cancel()]);
      await waitFor('go');
      return wereStopped;
    },
    chat: async (turn: number, { emit, call, restart }) => {
      await emit(`turn ${turn}`);
      return turn === 1 ? restart(2) : call('agent', { processor: 'agent' });
    },
    agent: async (_args, { step, waitFor }) => {
      await step('begin', ({ emit }) => emit(`begun by ${author}`));
      await waitFor('go');
      await step('end', ({ emit }) => emit(`ended by ${author}`));
    },
  };
}

/** Two versions of a flow, which differ in the name of their first step. */
export function renamedFlow(effect: Effect, first: 'charge' | 'bill'): Processors {
  return {
    order: async (name: string, { step, waitFor }) => {
      await step(first, () => effect(name, first));
      await waitFor('go');
      if (name === 'caught up') await waitFor('packed');
      await step('ship', () => effect(name, 'ship'));
    },
  };
}

export function deskTasks({ task, app, author }: Program): DeclaredTask[] {
  return [
    task({ app, name: 'digest', cron: cronOfDue, run: () => author }),
    task({ app, name: 'enrol', idempotencyKey: (user: unknown) => String(user), run: () => author }),
    task({
      app,
      name: 'count',
      signals: { add: z.number() },
      run: async (_args, { waitFor }) => {
        for (;;) {
          const message = (await waitFor('add'))!;
          if (message.value >= 0) return message.value;
          await message.reject(Object.assign(new RangeError(`refused by ${author}`), { stack: '' }));
        }
      },
    }),
  ];
}

/** The only task of a job set. */
export function sweepTask({ task, app, author }: Program, hasSchedule: boolean): DeclaredTask {
  return task({ app, name: 'sweep', ...(hasSchedule && { cron: cronOfDue }), run: () => author });
}
