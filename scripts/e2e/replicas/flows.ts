/** One flow in Node.js and in Python, for the upgrades. It notes each step and child that executes as `NAME STEP`. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import type { TaskdClient } from '../../../src/client/client.js';
import type { TaskContext, WorkerOptions } from '../../../src/worker/worker.js';
import { python, withDependencies } from '../../cache/python.js';
import { root, WatchedProcess } from '../../support/programs.js';
import { until } from '../../support/until.js';

type Note = (execution: string) => unknown;

const interpreter = await withDependencies(python, []);

export function nodeFlows(note: Note): NonNullable<WorkerOptions['processors']> {
  const execute = (name: string, step: string): string => {
    note(`${name} ${step}`);
    return `${name} ${step}`;
  };
  return {
    async flow(name: string, { step, sleep, call, waitFor }: TaskContext): Promise<string> {
      const first = await step('first', () => execute(name, 'first'));
      await sleep('nap', 300);
      const child = await call('child', { processor: 'child', arguments: name });
      const signal = await waitFor('go');
      return [first, child, signal?.value, await step('last', () => execute(name, 'last'))].join();
    },
    child: (name: string): string => execute(name, 'child'),
  };
}

/** Starts a worker with the Python package of the clone `tree`. Doesn't wait until it is connected. */
export function startPythonFlows(tree: string, url: string, app: string, note: Note): WatchedProcess {
  const argv = ['-B', join(root, 'scripts', 'e2e', 'replicas', 'flows.py'), url, app];
  const env = { ...process.env, PYTHONPATH: join(tree, 'clients', 'python', 'src') };
  const worker = new WatchedProcess(app, spawn(interpreter, argv, { env }));
  const kill = (): boolean => worker.process.kill('SIGKILL');
  process.once('exit', kill);
  void worker.exited.then(() => process.off('exit', kill));
  const read = (line: string): undefined => void (line.startsWith('executed ') && note(line.slice('executed '.length)));
  worker.waitFor('it was stopped', read).catch(() => {});
  return worker;
}

export async function submitFlow({ runs }: TaskdClient, app: string, name: string): Promise<string> {
  return (await runs.submit(app, { processor: 'flow', arguments: name, idempotencyKey: name })).id;
}

/** Resolves when the flow has a stored step, a sleep and a child behind it, and waits for its signal. */
export function untilHalfway({ runs }: TaskdClient, id: string): Promise<unknown> {
  return until(`flow ${id} is halfway`, async () => (await runs.steps(id)).some(({ name }) => name === 'go'));
}

/** Sends the flow its signal, and rejects unless it ends with the right value. */
export async function finishFlow({ runs }: TaskdClient, id: string, name: string): Promise<void> {
  await runs.signal(id, 'go', name, { idempotencyKey: 'go' });
  const { state, value, error } = await runs.result(id, 120_000);
  if (value !== `${name} first,${name} child,${name},${name} last`)
    throw new Error(`"${name}" is ${state}: ${error || value}`);
}
