/**
 * Random flows on a server, with crashes, drains, retries and replays. `ROUNDS=40` runs 2,000 flows for each property, and
 * `SEED=N` begins with that round.
 *
 * 1. A flow that depends only on its arguments and outcomes is never held. Each `now` and each wait gives the same value in
 *    each execution.
 * 2. Two releases differ by up to three changes, and their workers come and go at random, so there are many rollbacks. A *mix*
 *    is the flow with each change either made or not. For each run, one mix explains all its effects:
 *    - Each stored step, call, sleep and wait is one that the mix asks for, given the run's signals and patches.
 *    - Before a step or a child began its successful try, some execution had come to it after awaiting just what the mix awaits
 *      before it. What is under way may so be finished by the other release. What `removed` lists doesn't count here.
 *    - No wait gives the code a signal that it doesn't list, or a timeout if it has no limit.
 *    - If the run has succeeded, it has all entries of the mix, and its code has returned after all of them.
 *
 *    So a run has the effects of one release, or changes over between them only where both agree on its past. That includes a
 *    rollback after which the old code asks for all that is stored. Any other run is held, and its effects so far fit a mix too.
 *    A try that has failed or was lost is no effect. If all changes are of the kinds that fit each run, none stays held.
 *    Each wait gives both releases the same value. A `now` keeps its value only within one release.
 */
import type { RunStep } from '../../../src/model/steps.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import { onStage, range, type Stage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { alwaysFits, type Code, type Flow, FlowDrawer, shownCode, storedKind, type Wait } from './random-flows.js';
import { isApproval, type Known, type Played, type Release, Round } from './random-round.js';

const flowsInRound = 50;
const seeds = range(Number(process.env['ROUNDS'] ?? 2)).map((i) => i + Number(process.env['SEED'] ?? 1));

/** Plays a round for each seed. `check` adds to a run's faults. Returns all runs. */
async function played(
  draw: (drawer: FlowDrawer) => Flow,
  releases: readonly Release[],
  check: (run: Played, stage: Stage) => unknown,
): Promise<{ runs: Played[]; faults: string[] }> {
  const runs: Played[] = [];
  const faults: string[] = [];
  for (const seed of seeds)
    await onStage(async (stage) => {
      const random = new SeededRandom(seed);
      const drawer = new FlowDrawer(random);
      const flows = range(flowsInRound).map(() => draw(drawer));
      const round = new Round(stage, random, flows);
      await round.play(releases);
      for (const [i, run] of round.played.entries()) {
        await check(run, stage);
        runs.push(run);
        if (run.faults.size === 0) continue;
        const steps = (await stage.client.runs.steps(run.id)).map(({ name, state }) => `${name} ${state}`);
        const about = `${run.state}, ${run.flow.changes}: ${shownCode(run.flow.code)}; stored: ${steps.join(', ')}`;
        faults.push(`seed ${seed}, flow ${i}: ${[...run.faults].join('; ')}. ${about}`);
      }
    });
  return { runs, faults };
}

/** What a flow does if the changes whose bits are set in `mix` are made. It gets the signals and patches that the run got. */
class Mix {
  /** By the kind and the name of each entry: what the code knows when it begins that. */
  readonly #entries = new Map<string, Known>();
  readonly #result: Known;
  readonly #run: Played;
  readonly #mix: number;

  constructor(run: Played, mix: number) {
    this.#run = run;
    this.#mix = mix;
    this.#result = this.#walk(run.flow.code, []);
  }

  #walk(code: Code, known: Known): Known {
    if (code.kind === 'site') return this.#walk(this.#mix & (1 << code.change) ? code.after : code.before, known);
    if (!('parts' in code)) {
      if (!('ms' in code) && code.kind !== 'wait') return known;
      this.#entries.set(`${storedKind(code)} ${code.name}`, known);
      return [...known, code.name];
    }
    const { kind, name, parts } = code;
    const { got } = this.#run;
    if (kind === 'race') this.#entries.set(`step ${name}`, known);
    if (kind === 'race' || kind === 'all') return parts.flatMap((part) => this.#walk(part, known));
    if (kind === 'patched' && !got.get(name)) return known;
    const taken = kind === 'if' ? [parts[0]!, parts[isApproval(got.get((parts[0] as Wait).name)) ? 1 : 2]!] : parts;
    return taken.reduce((latest, part) => this.#walk(part, latest), known);
  }

  /** The effects that this mix doesn't explain. `result` is undefined unless the run has succeeded. */
  unexplained(steps: readonly RunStep[], result: Known | undefined): string[] {
    const shown = (known: Known): string =>
      [...new Set(known).difference(new Set(this.#run.flow.removed))].sort().join(' ');
    const faults: string[] = [];
    const compare = (what: string, visits: readonly Known[], expected: Known): void => {
      const knew = visits.map(shown);
      if (!knew.includes(shown(expected)))
        faults.push(`${what} knew [${knew.join('] or [')}], not [${shown(expected)}]`);
    };
    const lacking = new Set(this.#entries.keys());
    for (const { kind, name: storedName, signals, state, value } of steps) {
      const name = `${kind} ${signals?.[0] ?? storedName}`;
      // These are statuses, times, replies and patches.
      if (name.includes('taskd.')) continue;
      lacking.delete(name);
      const expected = this.#entries.get(name);
      if (kind === 'step' && state !== 'succeeded' && state !== 'failed') continue;
      if (expected === undefined) faults.push(`it has the ${name}`);
      // New code may add something before a removed step that the run has.
      else if (Array.isArray(value) && !this.#run.flow.removed.includes(storedName)) compare(name, value, expected);
    }
    if (result === undefined) return faults;
    compare('the return', [result], this.#result);
    return [...faults, ...Array.from(lacking, (name) => `it lacks the ${name}`)];
  }
}

t.test('a flow that depends only on its arguments and outcomes is never held, and keeps its times', async (t) => {
  const { runs, faults } = await played(
    (drawer) => drawer.unchanged(),
    ['old'],
    ({ mismatch, faults }) => mismatch && faults.add(`it was held: ${mismatch}`),
  );
  t.same(faults, []);
  t.ok(runs.filter(({ state }) => state === 'SUCCEEDED').length > runs.length / 2, 'most runs get to their end');
});

t.test('with two releases and rollbacks, each run has the effects of one mix of them, or is held', async (t) => {
  const { runs, faults } = await played(
    (drawer) => drawer.changed(),
    ['old', 'new'],
    async (run, { client }) => {
      const { id, flow, state, faults } = run;
      const steps = await client.runs.steps(id);
      const result = state === 'SUCCEEDED' ? ((await client.runs.result(id)).value as Known) : undefined;
      const ofMixes = range(2 ** flow.changes.length).map((mix) => new Mix(run, mix).unexplained(steps, result));
      for (const fault of ofMixes.sort((a, b) => a.length - b.length)[0]!) faults.add(fault);
      if (run.isHeld && alwaysFits(flow)) faults.add(`it stays held: ${run.mismatch}`);
    },
  );
  t.same(faults, []);
  t.ok(
    runs.some(({ mismatch, state }) => mismatch !== undefined && state === 'SUCCEEDED'),
    'some runs are held, and go on',
  );
});
