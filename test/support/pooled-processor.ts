/** Processors for test/worker/processor-pool.long.test.ts. They run in their own thread or process. */
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { parentPort } from 'node:worker_threads';
import { NonRetryable, type TaskContext } from '../../src/worker/worker.js';

interface Order {
  readonly way: string;
  /** A file that the processor deletes when it starts to compute, or to wait for its abort. */
  readonly sign?: string;
}

export async function pooled({ way, sign }: Order, context: TaskContext): Promise<unknown> {
  if (way === 'return') return { way, job: context.job, attempt: context.attempt, runId: context.runId };
  if (way === 'bytes') return Buffer.from('1.10');
  if (way === 'names') return [context.app, context.processor, context.createdMs];
  if (way === 'labels') return context.labels;
  if (way === 'throw') throw new NonRetryable('no such customer', { cause: new Error('the row is gone') });
  if (way === 'log') {
    context.log('by context');
    // Standard output gets whole lines only: the result of the test is written there, too.
    console.log('two\nlines');
    process.stderr.write('in two ');
    console.error('parts');
    for (let i = 0; i < 3_000; i++) context.log(`${i} ${'x'.repeat(1_000)}`);
    process.stderr.write(Buffer.from('no line break'));
    return 'logged';
  }
  if (way === 'pid') return process.pid;
  if (way === 'chdir') return process.chdir('..');
  if (way === 'end') return void process.stdout.end();
  if (way === 'exit') process.exit(3);
  if (way === 'talk') {
    // The processor sends its own messages, as programs for threads and child processes may do.
    for (const message of [{ progress: 50 }, '50%', null]) say(message);
    (parentPort ?? process).removeAllListeners('message');
    return 'talked';
  }
  if (way === 'wait') {
    return new Promise((_, reject) => context.signal.addEventListener('abort', () => reject(context.signal.reason)));
  }
  rmSync(sign!);
  if (way === 'early') return once(context.signal, 'abort').then(() => context.signal.aborted);
  if (way === 'late') return once(context.signal, 'abort').then(() => 'all');
  for (;;);
}

function say(message: unknown): void {
  if (parentPort === null) process.send!(message);
  else parentPort.postMessage(message);
}
