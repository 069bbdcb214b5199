/** Processors for test/worker/host-steps.long.test.ts. They run in their own thread or process. */
import { once } from 'node:events';
import { threadId } from 'node:worker_threads';
import { TaskdClient } from '../../src/client/client.js';
import { type StepInfo, type TaskContext, Throttled } from '../../src/worker/worker.js';

interface Order {
  readonly way: string;
  readonly servers?: string[];
}

let tries = 0;
let hasWorked = false;
let asks = 0;

export async function stepping({ way, servers }: Order, context: TaskContext): Promise<unknown> {
  const { step, waitFor, call, defer } = context;
  const host = `${process.pid}/${threadId}`;
  if (way === 'host') return host;
  if (way === 'fail') return step('pay', () => Promise.reject(new Error('no money')), { retry: { attemptsMax: 1 } });
  if (way === 'flaky') return step('pay', () => (++tries < 3 ? Promise.reject(new Error('down')) : tries));
  if (way === 'hangs' || way === 'obeys') {
    const hang = ({ signal }: StepInfo) => (way === 'hangs' ? new Promise(() => {}) : once(signal, 'abort'));
    return step('hang', hang, { timeoutMs: 50 }).catch(() => host);
  }
  if (way === 'undo') {
    const undo = (text: string): void => context.log(`undo ${text.length} ${context.stableId}`);
    await step('large', () => 'x'.repeat(100_000), { undo, uses: { undone: 1 } });
    await step('id', () => context.stableId);
    return waitFor('never');
  }
  if (way === 'throttled') {
    if (++asks === 1) throw new Throttled(1);
    return step('ask', () => (asks === 2 ? Promise.reject(new Throttled(1)) : asks)).catch(() => 'caught');
  }
  if (way === 'throttled for long') {
    const hang = step('hang', ({ signal }) => new Promise((end) => signal.addEventListener('abort', () => end(1))));
    return Promise.all([hang, step('ask', () => Promise.reject(new Throttled(3_600_000, 'model')))]);
  }
  if (way === 'busy') {
    // The first execution's work outlasts its suspension.
    const work = new Promise((done) => (hasWorked ? done(1) : defer(() => done((hasWorked = true)))));
    return Promise.race([waitFor('never'), work]);
  }
  if (way === 'pays') {
    const uses = { turns: 1, tokens: 100 };
    return Promise.all(['a', 'b'].map((name) => step(name, ({ used }) => used({ tokens: 7 }), { uses })));
  }
  if (way === 'exit') process.exit(3);
  if (way === 'works until its host ends') {
    const isFirstHost = (await step('host', () => host)) === host;
    return Promise.race([waitFor('never'), isFirstHost ? new Promise(() => {}) : 'worked']);
  }
  if (way === 'block') {
    const client = new TaskdClient({ servers: servers! });
    const { id } = await client.runs.submit('shop', { processor: 'stepping', arguments: { way: 'host' } });
    return (await client.runs.result(id)).value;
  }
  const first = await step('first', () => ({ host, large: 'x'.repeat(100_000) }));
  const child = await call('child', { processor: 'stepping', arguments: { way: 'host' } });
  void waitFor('beside').then(() => {});
  try {
    const go = await waitFor('go');
    return { hosts: new Set([host, first.host, child]).size, length: first.large.length, go };
  } catch (error) {
    await step('undo', () => 'undone', { cancellable: false });
    throw error;
  }
}
