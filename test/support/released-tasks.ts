/**
 * The folders `tasks-*`, which are there since 0.4.0, have the state of replay rules 23 to 25: settings from tasks,
 * budgets for each tenant, payments, nested calls and corrected replays. scripts/release-folders.ts writes them, and
 * released-tasks.long.test.ts checks them.
 */
import type { WorkerOptions } from '../../src/worker/worker.js';
import { poll } from './poll.js';
import type { Servers } from './released-folders.js';

/** Both apps have the same runs. The first one's are in a checkpoint, the second one's in the log after it. */
export const taskApps = ['early-tasks', 'late-tasks'] as const;

/** The other app in the nested calls of `app`. It keeps ended runs for only a minute. */
export const partnerOf = (app: string): string => `${app}-partner`;

export type StepWork = (step: string, input: string) => unknown;

/** `work` is the function of every step. For the release, it throws in `send`, and never ends in `query`. */
export function taskFlows(work: StepWork): NonNullable<WorkerOptions['processors']> {
  return {
    plain: (input: string, { step }) => step('plain', () => work('plain', input)),
    ask: (input: string, { step, used }) =>
      step('ask', () => used({ plan: 12 }).then(() => work('ask', input)), { uses: { plan: 15 } }),
    query: (input: string, { step }) =>
      step('query', () => work('query', input), { uses: { connections: 1, queries: 1 } }),

    /** Makes a chain of calls through `apps`. The last one calls the processor `leaf`. */
    nest: ({ apps: [app, ...apps], leaf, cancellable = true }, { call }) =>
      call('child', {
        app,
        cancellable,
        ...(apps.length > 0
          ? { processor: 'nest', arguments: { apps, leaf } }
          : { processor: leaf, arguments: 'leaf' }),
      }),
    /** Ends at a signal, which cancels its chain of calls. Unlike a cancelled caller, it doesn't wait for them. */
    abandon: async (chain, { call, waitFor }) => {
      await Promise.race([call('child', { processor: 'nest', arguments: chain }), waitFor('enough')]);
    },
    book: async (input: string, { step, waitFor }) => {
      await step('book', () => work('book', input));
      try {
        return (await waitFor('paid'))?.value;
      } catch (error) {
        await step('refund', () => work('refund', input), { cancellable: false });
        throw error;
      }
    },

    notify: (address: string, { call }) => {
      const child = { processor: 'send', arguments: address, retry: { attemptsMax: 1 } };
      return Promise.all([call('first', child), call('second', child)]).catch((error: Error) => {
        // Both stacks are stored with the run, and must have no paths of this machine.
        for (const each of [error, error.cause]) if (each instanceof Error) each.stack = '';
        throw error;
      });
    },
    send: async (address: string, { step, waitFor }) => {
      await step('render', () => work('render', address));
      await waitFor('approved');
      return step('send', () => work('send', address));
    },
  };
}

type HttpExecution = (
  send: (request: string, fields?: object) => Promise<unknown>,
  steps: readonly { readonly name: string; readonly place: number }[],
) => Promise<unknown>;

/** Logs in as an HTTP worker, executes one run, and logs out. */
export async function executeOverHttp(
  { admin }: Pick<Servers, 'admin'>,
  app: string,
  processor: string,
  execute: HttpExecution,
): Promise<void> {
  const ask = async (method: string, path: string, body?: object) => {
    const content = body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
    let answer!: Response;
    let text = '';
    // A 503 says to try again, for example while a shard changes its owner.
    const late = AbortSignal.timeout(120_000);
    await poll(async () => {
      answer = await fetch(new URL(`/api/v1${path}`, admin), { method, ...content });
      text = await answer.text();
      return answer.status !== 503 || late.aborted;
    }, 200);
    if (!answer.ok) throw new Error(`${method} ${path} got ${answer.status}: ${text}`);
    return text && JSON.parse(text);
  };
  const { id } = await ask('POST', `/apps/${app}/workers`, { processors: [processor], steps: true });
  let runs = [];
  while (runs.length === 0) ({ runs } = await ask('POST', `/workers/${id}/take`, {}));
  const [{ leaseToken, steps }] = runs;
  await execute((request, fields) => ask('POST', `/workers/${id}/${request}`, { leaseToken, ...fields }), steps);
  await ask('DELETE', `/workers/${id}`);
}
