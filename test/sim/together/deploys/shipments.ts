/** The print shop's flow `ship`, whose steps differ between the releases. */
import { ErrorCode } from '../../../../src/base/errors.js';
import { finalStates } from '../../../../src/model/run.js';
import type { Clock } from '../../../../src/runtime/clock.js';
import { elapse } from '../../../../src/runtime/waiting.js';
import { type DeclaredTask, task } from '../../../../src/worker/worker.js';
import { ifNotFound } from '../../erasure/reader.js';
import { User } from '../user.js';
import { app, type Release } from './releases.js';

/** By step: the steps after which it must not begin. */
const tooLateAfter: Readonly<Record<string, readonly string[]>> = {
  charge: ['charge v2'],
  'charge v2': ['charge'],
  audit: ['charge'],
};

export class Shipments extends User {
  /** By run: the steps whose results its code has got. */
  readonly #stored = new Map<string, Set<string>>();
  readonly #ids: string[] = [];

  taskOf({ flow }: Release, clock: Clock): DeclaredTask<number> {
    return task({
      ...{ app, name: 'ship', retry: { attemptsMax: 20, delaysMs: [100] } },
      run: async (pauseMs: number, { runId, step, sleep, patched }) => {
        const stored = this.#stored.get(runId) ?? new Set<string>();
        this.#stored.set(runId, stored);
        const work = async (name: string): Promise<void> => {
          await step(name, async () => {
            const earlier = tooLateAfter[name]?.find((each) => stored.has(each));
            // A worker that was cut off may still execute a lease that has ended.
            if (earlier && this.ledger.isCalm())
              this.ledger.broken(`deploys: run ${runId} does ${name} after ${earlier}`);
            await elapse(clock, 100);
          });
          stored.add(name);
        };
        if (flow === 'insert') await work('audit');
        const isRenamed = flow === 'rename' || (flow === 'patch' && (await patched('v2')));
        await Promise.all([work(isRenamed ? 'charge v2' : 'charge'), work('label')]);
        await sleep('transit', pauseMs);
        await work('deliver');
        if (flow === 'append') await work('survey');
      },
    });
  }

  async order(): Promise<void> {
    const pauseMs = this.ledger.dice.for('transit', this.#ids.length).pick(0, 1_500, 6_000, 40_000);
    const answer = await this.try(() => this.client.runs.submit(app, { processor: 'ship', arguments: pauseMs }));
    if (answer !== undefined) this.#ids.push(answer.value.id);
  }

  /** Only `release` is left. Each run ends, or is held for a reason and ends after `catchUp`. */
  async collect(release: Release): Promise<void> {
    const { client, ledger } = this;
    for (const id of this.#ids) {
      for (let rounds = 0; ; rounds++, await this.wait(1_000)) {
        const run = await this.persist(() => client.runs.get(id).catch(ifNotFound));
        if (run === undefined || run.state === 'SUCCEEDED') break;
        if (finalStates.has(run.state) || rounds === 90)
          return ledger.broken(`progress: run ${id} is ${run.state}: ${run.error || run.waitsFor}`);
        if (run.waitReason?.code !== 'mismatch') continue;
        const names = (await this.persist(() => client.runs.steps(id))).map(({ name }) => name);
        if (fits(release, names)) continue;
        ledger.count('held runs');
        this.#stored.get(id)!.clear();
        await this.try(() => client.runs.catchUp(id), ErrorCode.CONFLICT);
      }
    }
  }
}

function fits({ flow }: Release, stored: readonly string[]): boolean {
  if (flow !== 'append' && stored.includes('survey')) return false;
  if (stored.includes('audit') !== (flow === 'insert')) return false;
  if (flow === 'patch') return stored.includes('taskd.patched v2') || !stored.includes('charge v2');
  if (stored.includes('taskd.patched v2')) return false;
  return !stored.includes(flow === 'rename' ? 'charge' : 'charge v2');
}
