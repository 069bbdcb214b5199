/** Random flows on a server, with crashes, drains, retries and replays. model/past-check.ts must hold back only changed ones. */
import { hashOfName } from '../../../src/model/past-check.js';
import { finalStates } from '../../../src/model/run.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import { NonRetryable, type ProcessorContext, Worker } from '../../../src/worker/worker.js';
import { address, onStage, type Stage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const flowsInRound = 50;
const rounds = Number(process.env['ROUNDS'] ?? 2);

type Leaf = {
  kind: 'step' | 'retried' | 'caught' | 'flaky' | 'fatal' | 'call' | 'sleep' | 'status' | 'patched';
  name: string;
  ms: number;
};
type Code = Leaf | { kind: 'sequence' | 'all' | 'race' | 'limited'; name: string; parts: Code[] };

function drawn(random: SeededRandom, name: string, depth: number): Code {
  const pick = <T>(...choices: T[]): T => choices[random.below(choices.length)]!;
  if (depth === 0 || (depth < 3 && random.below(3) === 0)) {
    const kind = pick<Leaf['kind']>(
      'step',
      'step',
      'step',
      'retried',
      'caught',
      'flaky',
      'fatal',
      'call',
      'sleep',
      'status',
      'patched',
    );
    return { kind, name, ms: pick(0, 5, 300, 2_500) };
  }
  const parts = Array.from({ length: 2 + random.below(3) }, (_, i) => drawn(random, `${name}.${i}`, depth - 1));
  return { kind: depth === 3 ? 'sequence' : pick('sequence', 'all', 'all', 'race', 'limited'), name, parts };
}

/** What a release does to a flow: it renames the steps that `concerns` accepts, or adds a step before them. */
interface Change {
  readonly how: 'rename' | 'insert';
  concerns(name: string): boolean;
}

class Round {
  readonly codes: Code[];
  /** The steps that have begun under a new name, although their flow had stored the old one, or the other way round. */
  readonly repeated: string[] = [];
  readonly #tries = new Map<string, number>();
  readonly #stage: Stage;
  readonly #random: SeededRandom;

  constructor(stage: Stage, seed: number) {
    this.#stage = stage;
    this.#random = new SeededRandom(seed);
    this.codes = Array.from({ length: flowsInRound }, (_, i) => drawn(this.#random, `${i}`, 3));
  }

  /** Runs all flows while workers of these releases come and go. Returns the mismatches that were seen. */
  async play(releases: readonly (Change | undefined)[]): Promise<Set<string>> {
    const { client, elapse } = this.#stage;
    const retry = { attemptsMax: 50, delaysMs: [100] };
    const submit = async (_: Code, i: number) =>
      (await client.runs.submit('a', { processor: 'flow', arguments: i, retry })).id;
    let open = await Promise.all(this.codes.map(submit));
    const mismatches = new Set<string>();
    for (let turn = 0; open.length > 0; turn++) {
      if (turn === 150) throw new Error(`${JSON.stringify(await client.runs.get(open[0]!))} does not end`);
      let worker!: Worker;
      const kill = this.#stage.program((_, runtime) => {
        const wait = (ms: number) => new Promise((resolve) => runtime.clock.timer(ms, () => resolve(ms)));
        const change = releases[turn % releases.length];
        const flow = (i: number, context: ProcessorContext) => this.#run(this.codes[i]!, context, wait, change);
        worker = new Worker({ servers: [address], app: 'a', runtime, slots: 200, processors: { flow, child: wait } });
        return worker.on('failed', () => {}).start();
      });
      await elapse(turn < 12 ? 500 + this.#random.below(4_000) : 20_000);
      const runs = await Promise.all(open.map((id) => client.runs.get(id)));
      for (const { id, waitReason } of runs)
        if (waitReason?.code === 'mismatch') mismatches.add(`${id} ${JSON.stringify(waitReason)}`);
      if (this.#random.below(2) === 0) await Promise.race([worker.drain(), elapse(30_000)]);
      kill();
      // A replay keeps a failure after which other steps began.
      const unfinished = runs.filter(({ state }) => (state === 'DEAD' ? turn < 14 : !finalStates.has(state)));
      // Steps that were under way go on in code that doesn't fit, and may decide a race so that no release fits.
      const next = unfinished.filter(({ waitReason }) => turn < 60 || waitReason?.code !== 'mismatch');
      open = await Promise.all(
        next.map(async ({ id, state }) => (state === 'DEAD' ? (await client.dead.replay(id)).id : id)),
      );
    }
    return mismatches;
  }

  async #run(
    code: Code,
    context: ProcessorContext,
    wait: (ms: number) => Promise<unknown>,
    change?: Change,
  ): Promise<unknown> {
    const run = (part: Code): Promise<unknown> => this.#run(part, context, wait, change);
    if (!('parts' in code)) return this.#leaf(code, context, wait, change);
    if (code.kind === 'all') return Promise.all(code.parts.map(run));
    // The losers go on, and the flow waits for them later.
    if (code.kind === 'race') {
      const branches = code.parts.map(run);
      const winner = await Promise.race(branches.map((branch, i) => branch.then(() => i)));
      await context.step(`${code.name} won by ${winner}`, () => winner);
      return Promise.all(branches);
    }
    const parts = code.parts.values();
    const lane = async (): Promise<void> => {
      for (let part = parts.next(); !part.done; part = parts.next()) await run(part.value);
    };
    return code.kind === 'limited' ? Promise.all([lane(), lane()]) : lane();
  }

  async #leaf(
    leaf: Leaf,
    context: ProcessorContext,
    wait: (ms: number) => Promise<unknown>,
    change?: Change,
  ): Promise<unknown> {
    const { kind, ms } = leaf;
    const isChanged = kind === 'step' && change?.concerns(leaf.name) === true;
    if (isChanged && change!.how === 'insert') await context.step(`before ${leaf.name}`, () => null);
    const name = isChanged && change!.how === 'rename' ? `${leaf.name} v2` : leaf.name;
    const work = async (): Promise<void> => {
      const twin = name === leaf.name ? `${name} v2` : leaf.name;
      const stored = kind === 'step' ? await this.#stage.client.runs.steps(context.runId) : [];
      if (stored.some((each) => each.name === twin)) this.repeated.push(name);
      await wait(ms);
      const tries = (this.#tries.get(name) ?? 0) + 1;
      this.#tries.set(name, tries);
      if (kind === 'caught' || (kind === 'retried' && tries < 3)) throw new Error('no');
      if (kind === 'flaky' && tries === 1) throw new Error('no');
      if (kind === 'fatal' && tries === 1) throw new NonRetryable('no');
    };
    if (kind === 'call') return context.call(name, { processor: 'child', arguments: ms, retry: { attemptsMax: 50 } });
    if (kind === 'sleep') return context.sleep(name, ms);
    if (kind === 'status') return context.setStatus(name);
    if (kind === 'patched') return (await context.patched(name)) && context.step(name, work);
    if (kind === 'caught') return context.step(name, work).catch(String);
    if (kind === 'retried') return context.step(name, work, { retry: { attemptsMax: 50, delaysMs: [ms] } });
    return context.step(name, work);
  }
}

t.test('a flow that depends only on its arguments and outcomes is never held', async (t) => {
  for (let seed = 1; seed <= rounds; seed++)
    await onStage(async (stage) => {
      t.same([...(await new Round(stage, seed).play([undefined]))], [], `seed ${seed}`);
    });
});

t.test('with renamed and added steps, no stored step happens again under its other name', async (t) => {
  for (let seed = 1; seed <= rounds; seed++)
    await onStage(async (stage) => {
      const round = new Round(stage, seed);
      const changes = (['rename', 'insert'] as const).map((how) => ({
        how,
        concerns: (name: string) => hashOfName(how + name) % 3 === 0,
      }));
      const mismatches = await round.play([undefined, ...changes]);
      t.same([round.repeated, mismatches.size > 0], [[], true], `seed ${seed}`);
    });
});
