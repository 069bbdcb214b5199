/** An agency arranges trips, while workers and the server are killed. Then the ledger is compared with the runs. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Run } from '../../../src/model/run.js';
import { freePort } from '../../support/programs.js';
import { until } from '../../support/until.js';
import { Processes } from '../processes.js';
import { Agency } from './agency.js';
import { readEffects } from './ledger.js';
import { bookings } from './trips.js';

/** The number of trips that the agency arranges at a time. */
const clerks = 20;

export interface UndoAccount {
  /** The trips whose effects don't agree with what their runs say. */
  readonly wrong: readonly string[];
  readonly counts: Readonly<Record<string, number>>;
}

/** The kills hit a worker and the server in turn. */
export async function undoLoad(trips: number, kills: number, told: (text: string) => void): Promise<UndoAccount> {
  const ledger = mkdtempSync(join(tmpdir(), 'taskd-ledger-'));
  const processes = new Processes(await freePort(), join(import.meta.dirname, 'trip-worker.js'));
  const agency = new Agency(processes.address, ledger);
  const ids: string[] = [];
  const arrange = async (): Promise<void> => {
    while (agency.begun < trips) ids[agency.begun] = await agency.arrange();
  };
  const strike = async (): Promise<void> => {
    for (let kill = 0; kill < kills; kill++) {
      const killAt = Math.floor(((kill + 1) / (kills + 1)) * trips);
      await until(`${killAt} trips have begun`, () => agency.begun >= killAt);
      told(`kills ${kill % 2 === 0 ? 'a worker' : 'the server'} after ${agency.begun} trips`);
      await (kill % 2 === 0 ? processes.killWorker() : processes.killServer());
    }
  };
  try {
    await processes.start();
    // No process may be starting when they are closed.
    for (const each of await Promise.allSettled([strike(), ...Array.from({ length: clerks }, arrange)]))
      if (each.status === 'rejected') throw each.reason;
    const runs: Run[] = [];
    for (const id of ids) runs.push(await agency.ended(id));
    return audit(runs, readEffects(ledger), { ...agency.counts });
  } finally {
    await agency.close();
    await processes.close();
    rmSync(ledger, { recursive: true, force: true });
  }
}

function audit(
  runs: readonly Run[],
  effects: ReturnType<typeof readEffects>,
  counts: Record<string, number>,
): UndoAccount {
  const wrong: string[] = [];
  const count = (name: string, more = 1): number => (counts[name] = (counts[name] ?? 0) + more);
  for (const [number, { id, state, error, isUndoIncomplete }] of runs.entries()) {
    const own = effects.filter(({ trip }) => trip === number);
    const left = own.flatMap(({ step, isUndone }) => (isUndone ? [] : [step])).sort();
    const [said] = error.split(". The run's own error");
    const isRight =
      state === 'SUCCEEDED'
        ? `${left}` === `${bookings}` && own.length === left.length && !isUndoIncomplete
        : left.every((step) => isUndoIncomplete && said!.includes(`"${step}"`));
    if (!isRight) wrong.push(`run ${id} is ${state} with [${left}] of ${own.length} effects: ${error}`);
    count(`trips ${state}`);
    if (isUndoIncomplete) count(`trips with isUndoIncomplete, and ${left.length > 0 ? 'effects' : 'no effect'} left`);
    count('effects undone', own.length - left.length);
    count(state === 'SUCCEEDED' ? 'effects kept' : 'effects left', left.length);
  }
  return { wrong, counts };
}
