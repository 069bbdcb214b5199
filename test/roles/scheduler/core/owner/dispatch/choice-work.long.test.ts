import type { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { Session, type SessionInfo } from '../../../../../../src/roles/scheduler/core/owner/sessions/session.js';
import { ReadyQueue } from '../../../../../../src/roles/scheduler/core/tables/apps/ready-queue.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { encode, type Harness, Outcome } from '../../harness.js';
import { budgetPut } from '../budgets/budget-shard.js';
import { Fleet } from './fleet.js';

/** How often the core has looked at a session or a queue. */
let visits = 0;
for (const [prototype, names] of [
  [Session.prototype, ['isCurrent', 'rank', 'serves']],
  [ReadyQueue.prototype, ['topPriority', 'oldest']],
] as const) {
  for (const name of names) {
    const descriptor = Object.getOwnPropertyDescriptor(prototype, name)!;
    const kind = descriptor.get === undefined ? 'value' : 'get';
    Object.defineProperty(prototype, name, {
      [kind](...args: unknown[]): unknown {
        visits++;
        return descriptor[kind].apply(this, args);
      },
    });
  }
}

interface Load {
  readonly policy?: (run: number, workers: number) => taskd.IRunPolicy;
  readonly worker?: (index: number) => Partial<SessionInfo>;
  /** Called once all workers are connected. */
  readonly prepare?: (h: Harness, workers: number) => void;
  /** Called before each burst of runs. */
  readonly disturb?: (h: Harness) => void;
  readonly burst?: number;
  readonly failsOnce?: boolean;
}

const tags = ['eu'];
const runs = 200;

function submit(h: Harness, count: number, policyOf: () => taskd.IRunPolicy): void {
  const records = Array.from({ length: count }, () => encode.submit({ policy: policyOf(), retry: { attemptsMax: 3 } }));
  h.append(records, BatchClass.CLIENT);
  h.settle();
}

function visitsPerLease(strategy: string, workers: number, load: Load): number {
  const { policy, worker, prepare, disturb, burst = runs, failsOnce } = load;
  const { h } = new Fleet();
  for (let i = 0; i < workers; i++) h.worker(`w${i}`, { capacity: runs, tags, ...worker?.(i) });
  prepare?.(h, workers);
  h.effects.length = 0;
  let leases = 0;
  const end = (report: taskd.IRunReport): void => {
    const dispatches = h.take('dispatch');
    leases += dispatches.length;
    const records = dispatches.flatMap(({ sessionId, run, token }) =>
      h.core.report(sessionId, [{ run, token, ...report }]),
    );
    h.append(records, BatchClass.OWNER);
  };
  // The first pass builds the indexes.
  for (let pass = 0; pass < 2; pass++) {
    visits = leases = 0;
    for (let run = 0; run < runs;) {
      disturb?.(h);
      submit(h, burst, () => ({ strategy, tags, key: `k${run++}`, ...policy?.(run, workers) }));
      if (failsOnce) {
        end({ outcome: Outcome.OUTCOME_FAILED, retryAfterMs: 0, delayByRule: true });
        h.pass(20);
      }
      end({ outcome: Outcome.OUTCOME_SUCCEEDED });
    }
  }
  if (leases !== (failsOnce ? 2 : 1) * runs) throw new Error(`${leases} leases`);
  return visits / leases;
}

const loads: Record<string, Load> = {
  'no tag': { policy: () => ({ tags: [] }) },
  'one run at a time': { burst: 1 },
  'few have the tag': { worker: (i) => (i % 10 === 0 ? {} : { tags: [] }) },
  'a zone, and different weights': {
    policy: () => ({ workerZone: 'z1' }),
    worker: (i) => ({ zone: `z${i % 2}`, weight: i }),
  },
  'pinned to each worker': { policy: (run, workers) => ({ worker: `w${run % workers}` }) },
  'a budget': {
    policy: () => ({ uses: [{ name: 'b', cost: 1 }] }),
    prepare: (h) => h.client(budgetPut({ name: 'b', limits: { concurrency: runs } })),
  },
  'stand-ins': { worker: () => ({ processors: [], anyProcessor: true }) },
  'most are draining': {
    prepare(h, workers) {
      for (let id = 1; id < workers - 2; id++) h.core.draining(id);
    },
  },
  'workers come and go': { burst: 5, disturb: (h) => h.core.detach(h.worker('new', { tags })) },
  retries: { burst: 4, failsOnce: true },
};
const mostAreFull: Load = {
  worker: (i) => (i % 10 === 0 ? {} : { capacity: 1 }),
  prepare: (h, workers) => submit(h, 2 * workers, () => ({})),
};

const spreading = ['least-dispatched', 'round-robin', 'random'];
for (const strategy of [...spreading, 'consistent-hash', 'failover']) {
  t.test(`${strategy}: ten times the workers take at most twice the visits per lease`, async (t) => {
    const all = spreading.includes(strategy) ? { ...loads, 'most are full': mostAreFull } : loads;
    for (const [name, load] of Object.entries(all)) {
      const [few, many] = [visitsPerLease(strategy, 20, load), visitsPerLease(strategy, 200, load)];
      t.ok(many <= 2 * few, `${name}: ${few} and ${many}`);
    }
  });
}
