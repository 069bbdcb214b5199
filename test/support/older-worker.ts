/** A worker that says it has the library of 0.5.0, and that a test drives message by message. */
import { silentLogger } from '../../src/base/logger.js';
import { dial } from '../../src/net/rpc/connection.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import * as methods from '../../src/net/wire/methods.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { poll } from './poll.js';

type Step = taskd.Step.$Properties;

export interface OlderLease {
  readonly dispatch: taskd.Dispatch;
  store(...steps: Step[]): Promise<void>;
  read(): Promise<taskd.Step[]>;
  /** Reports the end of the execution. By default, the run is suspended and ready at once. */
  end(report?: taskd.RunReport.$Properties): void;
}

export interface OlderWorker {
  take(): Promise<OlderLease>;
  /** The worker gets no more runs. */
  drain(): void;
}

/** It has the processor `p`. */
export async function olderWorker(
  t: { teardown(callback: () => unknown): void },
  servers: string,
  app: string,
  workerId = 'older',
): Promise<OlderWorker> {
  const address = { host: '127.0.0.1', port: Number(servers.split(':').at(-1)) };
  const connection = await dial(nodeRuntime(silentLogger), address, { clientId: 'older', kind: 'worker' });
  const { appId, shard } = (await connection.call(methods.resolveApp, { app, create: true })).message;
  const abilities = { announces: true, readsArtifacts: true, takesSteps: true, software: 'taskd-node/0.5.0' };
  const request = { shard, appId, workerId, incarnation: 1, processors: ['p'], capacity: 10, ...abilities };
  const dispatches: taskd.Dispatch[] = [];
  const push = (pushed: taskd.SessionPush): void => {
    // The received bytes are reused.
    for (const each of pushed.dispatches) dispatches.push(taskd.Dispatch.decode(taskd.Dispatch.encode(each).finish()));
  };
  connection.open(methods.attach, request, 1_000, { push, end() {} });
  await connection.call(methods.claim, { shard, incarnation: 1 });
  const ping = () => connection.call(methods.sessionPing, { shard, sentMonotonicMs: performance.now() });
  await ping();
  const pings = setInterval(() => void ping().catch(() => {}), 500);
  t.teardown(() => {
    clearInterval(pings);
    connection.close();
  });
  const leaseOf = (dispatch: taskd.Dispatch): OlderLease => {
    const { run, token } = dispatch;
    let [sequence, knownEntries] = [1, dispatch.journal?.length ?? 0];
    return {
      dispatch,
      async store(...steps) {
        const { message } = await connection.call(methods.storeSteps, {
          shard,
          leases: [{ run, token, sequence, steps }],
        });
        sequence += steps.length;
        knownEntries = message.leases[0]!.length!;
      },
      async read() {
        const { message } = await connection.call(methods.readSteps, { shard, run });
        return message.entries.map(({ step }) => taskd.Step.decode(taskd.Step.encode(step!).finish()));
      },
      end(report = { outcome: taskd.Outcome.OUTCOME_SUSPENDED, isReady: true }) {
        connection.send(methods.reports, { shard, reports: [{ run, token, knownEntries, ...report }] });
      },
    };
  };
  return {
    async take() {
      await poll(() => dispatches.length > 0);
      return leaseOf(dispatches.shift()!);
    },
    drain: () => connection.send(methods.draining, { shard }),
  };
}
