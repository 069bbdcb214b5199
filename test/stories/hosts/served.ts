/**
 * Plays stories on one test server with one worker. The stories share the server's clock, which moves an hour at a time,
 * and only when no run executes and no event is due.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { freePort } from '../../../scripts/support/programs.js';
import { ErrorCode, type TaskdError } from '../../../src/base/errors.js';
import { TaskdClient } from '../../../src/client/client.js';
import { startTestServer, type TestServer } from '../../../src/worker/testing.js';
import { poll } from '../../support/poll.js';
import type { Host } from '../check.js';
import { fieldsIn, hourMs, hoursMax, uses } from '../story.js';
import { lossyProxy } from './lossy-proxy.js';
import { ServedRun, stuckMs } from './served-run.js';

let lastTurn: Promise<unknown> = Promise.resolve();

/** Hosts take turns for the part that needs the CPU. They overlap while they wait for the lease of a killed worker. */
function inTurn(work: () => Promise<void>): Promise<void> {
  return (lastTurn = lastTurn.then(work, work));
}

/** `command` starts the worker. It also gets the server's port, the proxy's port, and the names of the processors. */
export function served(protocol: 'native' | 'http', command: readonly string[]): Host {
  return async (plays) => {
    const adminPort = protocol === 'http' ? await freePort() : undefined;
    const server = await startTestServer(adminPort === undefined ? {} : { adminPort });
    const client = new TaskdClient({ servers: server.servers });
    const advance = patientAdvance(server, client);
    const port = adminPort ?? Number(server.servers[0]!.split(':')[1]);
    let alone: ServedRun | undefined;
    const proxy = await lossyProxy(port, async (requests) => alone?.losesAnswerTo(requests) ?? false);
    const processors = new Set(['flow', ...plays.map(({ processor }) => processor)]);
    let kill: (() => Promise<unknown>) | undefined;
    const replaceWorker = async (): Promise<void> => {
      await kill?.();
      kill = await startWorker([...command, String(port), String(proxy.port), ...processors]);
    };
    try {
      await client.budgets.put('stories', 'ample', { rate: { count: 1e6, perMs: 1_000 } });
      for (const [name, { hours }] of plays.flatMap(({ story }) => Object.entries(story.budgets ?? {})))
        await client.budgets.put('stories', name, { rate: { count: 1, perMs: hours * hourMs } });
      const runs = plays.map((play) => new ServedRun(play, client, replaceWorker));
      // These faults would also hit the other stories.
      const disturbing = runs.filter(
        ({ play }) =>
          uses(play.story, 'loseAnswer', 'killWorker') || fieldsIn(play.story, 'error').includes('Throttled'),
      );
      const others = runs.filter((run) => !disturbing.includes(run));
      // A cancel during a step ends a pool's process, which wakes the runs that were suspended there.
      const stopping = others.filter(({ play }) =>
        play.script.events.some((each) => 'cancel' in each && 'during' in each),
      );
      const quiet = others.filter((run) => !stopping.includes(run));
      await inTurn(async () => {
        await replaceWorker();
        for (const group of [quiet, stopping]) await playTogether(advance, group);
      });
      for (alone of disturbing) await playTogether(advance, [alone]);
      return await Promise.all(runs.map((run) => run.ending()));
    } finally {
      await kill?.();
      proxy.close();
      await client.close();
      await server.close();
    }
  };
}

/** Resolves with a function that kills the worker, once that has printed its first line. */
async function startWorker([program, ...argv]: readonly string[]): Promise<() => Promise<unknown>> {
  const worker = spawn(program!, argv, { stdio: ['ignore', 'pipe', 'pipe'] });
  let errors = '';
  worker.stderr.on('data', (text) => (errors = `${errors}${text}`.slice(-4_000)));
  const exited = once(worker, 'exit').then(() => {
    if (!worker.killed) throw new Error(`the worker has ended by itself:\n${errors}`);
  });
  await Promise.race([once(worker.stdout, 'data'), exited]);
  return () => {
    worker.kill('SIGKILL');
    return exited.catch((error: unknown) => console.error(error));
  };
}

type Advance = (ms: number) => Promise<void>;

/** On a busy machine, the work of one moment can take longer than one `advance` waits. This calls it again for the rest. */
function patientAdvance(server: TestServer, client: TaskdClient): Advance {
  let goalMs = 0;
  return async (ms) => {
    goalMs += ms;
    for (let tries = 1, leftMs = ms; ; tries++) {
      try {
        return await server.advance(leftMs);
      } catch (error) {
        if ((error as TaskdError).code !== ErrorCode.DEADLINE || tries === 6) throw error;
      }
      // The creation time of a run shows how far the server's clock is ahead.
      const { id } = await client.runs.submit('clock', { processor: 'never', delayMs: 5_000 * hourMs });
      const { createdMs } = await client.runs.get(id);
      leftMs = Math.max(0, Math.min(leftMs, goalMs - (createdMs - Date.now())));
    }
  };
}

async function playTogether(advance: Advance, runs: readonly ServedRun[]): Promise<void> {
  await Promise.all(runs.map((run) => run.submit()));
  let isOver = false;
  const watching = poll(async () => {
    await Promise.all(runs.map((run) => run.duringSteps()));
    return isOver;
  }, 50);
  try {
    await advance(0);
    // The server doesn't know of work outside steps, so `advance` doesn't wait for it.
    const stuck = AbortSignal.timeout(stuckMs);
    for (const run of runs) if (uses(run.play.story, 'work')) await poll(() => stuck.aborted || run.hasEnded(), 100);
    for (let hour = 0; hour < hoursMax; hour++) {
      while ((await Promise.all(runs.map((run) => run.atRest(hour)))).includes(true)) await advance(0);
      await advance(hourMs);
    }
  } finally {
    isOver = true;
    await watching;
  }
}
