/** Executes one flow under many seeds, with crashes, drains and suspensions at random points. */

import { taskd } from '../../../src/net/wire/generated/messages.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import { cases } from '../../support/cases.js';
import t from '../../support/tap.js';
import { FakeJournal, type Flow } from './fake-journal.js';

const { StepKind } = taskd;

/** Returns the rules that were broken. */
async function tryOut(seed: number): Promise<string[]> {
  const random = new SeededRandom(seed);
  const chance = (share: number): boolean => random.unit() < share;
  const journal = new FakeJournal();
  const broken: string[] = [];
  /** The calls that wait for their turn. One of them goes on at a time. */
  let delayed: (() => void)[] = [];
  journal.latency = () => new Promise((resolve) => delayed.push(resolve));
  if (seed % 2 === 1) journal.leavesOut = () => chance(0.5);
  const isStored = (name: string): boolean =>
    journal.entries.some(({ step }) => step.name === name && step.kind !== StepKind.STEP_KIND_RETRY);

  const flow: Flow = async ({ step, sleep, waitFor }) => {
    const work = (name: string) => async (): Promise<string> => {
      if (isStored(name)) broken.push(`${name} ran again`);
      await journal.latency();
      if (chance(0.3)) throw new Error(name);
      return name;
    };
    const branch = async (branch: string): Promise<void> => {
      for (let round = 0; round < 2; round++) {
        const [a, b, c, d] = [...'abcd'].map((each) => `${branch}${round}${each}`) as [string, string, string, string];
        const winner = await Promise.race([
          step(a, work(a)),
          step(b, work(b), { retry: { attemptsMax: 2 } }),
          sleep(c, 5).then(() => c),
          waitFor(d).then(() => d),
        ]).catch(({ message }: Error) => `error ${message}`);
        const stored = await step(`${branch}${round} winner`, () => winner);
        if (stored !== winner) broken.push(`${stored} had won, but now ${winner} has`);
      }
    };
    await Promise.all([branch('x'), branch('y')]);
    return 'done';
  };

  let executed = journal.start(flow);
  for (let turn = 0; executed.value === undefined; turn++) {
    if (turn > 2_000 || executed.report) return [...broken, executed.report?.error ?? 'the run hangs'];
    const isAsleep = executed.known === journal.entries.length && journal.open.size > 0;
    if (journal.open.size > 0 && chance(0.1))
      journal.close([...journal.open.keys()][random.u32() % journal.open.size]!);
    else if (!isAsleep && (executed.known !== undefined || chance(0.04))) {
      executed.isDead = true;
      delayed = [];
      journal.isDraining = chance(0.2);
      journal.lingers = chance(0.5);
      executed = journal.start(flow);
    } else if (delayed.length > 0) delayed.splice(random.u32() % delayed.length, 1)[0]!();
    await journal.clock.settle();
  }
  return broken;
}

t.test('a stored step never runs again, and each race keeps its winner', async (t) => {
  for (let seed = 1; seed <= cases(100); seed++) t.same(await tryOut(seed), [], `seed ${seed}`);
});
