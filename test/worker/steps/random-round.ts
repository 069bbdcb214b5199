/** Executes the flows of random-flows.ts on a simulated server, while workers start, drain and crash, and dead letters are replayed. */
import { ErrorCode, type TaskdError } from '../../../src/base/errors.js';
import { finalStates } from '../../../src/model/run.js';
import type { SeededRandom } from '../../../src/runtime/seeded-random.js';
import {
  type Cancellable,
  NonRetryable,
  type ProcessorContext,
  type SignalMessage,
  Worker,
} from '../../../src/worker/worker.js';
import { address, type Stage } from '../../roles/scheduler/policy-world.js';
import { type Code, everyPart, type Flow, type Group, type Wait, type Work } from './random-flows.js';

/** The turns with short-lived workers. In later turns, all releases are at work, and each signal has been sent. */
const roughTurns = 14;
const replayTurns = 20;
const turnsMax = 40;
const retry = { attemptsMax: 50, delaysMs: [100] };

export type Release = 'old' | 'new';
/** The names of the steps, calls, sleeps and waits whose outcomes the code has awaited on its way to a place. */
export type Known = readonly string[];
type Elapse = (ms: number) => Promise<unknown>;

/** One run of a flow, with its replays. */
export class Played {
  readonly flow: Flow;
  id = '';
  state = '';
  /** Why the run was last seen held. */
  mismatch: string | undefined;
  isHeld = false;
  /** What each `now`, wait and patch has given the code. */
  readonly got: Map<string, unknown> = new Map();
  readonly faults: Set<string> = new Set();
  readonly tries: Map<string, number> = new Map();
  /** By the name of a step or call: what the code knew each time that it came there. */
  readonly visits: Map<string, Map<string, Known>> = new Map();
  readonly unsent: string[];

  constructor(flow: Flow) {
    this.flow = flow;
    const signals = everyPart(flow.code).flatMap((part) => (part.kind === 'wait' ? part.signals : []));
    this.unsent = flow.restarts ? [...signals, ...signals] : signals;
  }
}

/** One execution. The flow returns what its code knows. Each step and child returns the `visits` that it had when it began. */
class Execution {
  readonly #played: Played;
  readonly #release: Release;
  readonly #context: ProcessorContext;
  readonly #elapse: Elapse;
  #isRestarted = false;

  constructor(played: Played, release: Release, context: ProcessorContext, elapse: Elapse) {
    this.#played = played;
    this.#release = release;
    this.#context = context;
    this.#elapse = elapse;
  }

  async execute(isRestarted: boolean): Promise<unknown> {
    this.#isRestarted = isRestarted;
    const { code, restarts } = this.#played.flow;
    const known = await this.#run(code, []);
    return restarts && !isRestarted ? this.#context.restart(true) : known;
  }

  #key(name: string): string {
    return this.#isRestarted ? `${name} after the restart` : name;
  }

  #got<T>(name: string, value: T): T {
    const { got, faults } = this.#played;
    const key = this.#key(name);
    if (got.has(key) && got.get(key) !== value) faults.add(`${key} gave ${got.get(key)}, and later ${value}`);
    got.set(key, value);
    return value;
  }

  #visit(name: string, known: Known): Known[] {
    const visits = this.#played.visits.get(name) ?? new Map<string, Known>();
    this.#played.visits.set(name, visits);
    return [...visits.set(String(known), known).values()];
  }

  async #run(code: Code, known: Known): Promise<Known> {
    if (code.kind === 'site') return this.#run(this.#release === 'old' ? code.before : code.after, known);
    if ('parts' in code) return this.#group(code, known);
    if ('ms' in code) await this.#begin(code, known);
    else if (code.kind === 'wait') await this.#wait(code);
    else {
      // Times have no names, so one that is added or moved may get that of its neighbour.
      if (code.kind === 'now') this.#got(`${code.name} of the ${this.#release} code`, await this.#context.now());
      else await this.#context.setStatus(code.name);
      return known;
    }
    return [...known, code.name];
  }

  #begin(leaf: Work | Wait, known: Known): Cancellable<unknown> {
    const context = this.#context;
    if (leaf.kind === 'wait') {
      const { signals, timeoutMs } = leaf;
      return context.waitFor(signals.length > 1 ? signals : signals[0]!, timeoutMs === undefined ? {} : { timeoutMs });
    }
    const { kind, name, ms } = leaf;
    if (kind === 'sleep') return context.sleep(name, ms);
    const visits = this.#visit(name, known);
    if (kind === 'call') return context.call(name, { processor: 'child', arguments: { ms, visits }, retry });
    const work = async (): Promise<Known[]> => {
      await this.#elapse(ms);
      const tries = (this.#played.tries.get(this.#key(name)) ?? 0) + 1;
      this.#played.tries.set(this.#key(name), tries);
      if (kind === 'fatal' && tries === 1) throw new NonRetryable('no');
      if (kind === 'failing' || (kind === 'retried' && tries < 3) || (kind === 'flaky' && tries === 1))
        throw new Error('no');
      return visits;
    };
    return context.step(name, work, kind === 'retried' ? { retry: { ...retry, delaysMs: [ms] } } : {});
  }

  /** True for an approval. */
  async #wait(wait: Wait): Promise<boolean> {
    const message = (await this.#begin(wait, [])) as SignalMessage<number> | undefined;
    if (message === undefined ? wait.timeoutMs === undefined : !wait.signals.includes(message.name))
      this.#played.faults.add(`${wait.name} gave the ${this.#release} code ${message?.name ?? 'a timeout'}`);
    const isApproved = isApproval(this.#got(wait.name, message?.value));
    if (wait.replies) await message?.reply(wait.name);
    return isApproved;
  }

  async #group({ kind, name, parts }: Group, known: Known): Promise<Known> {
    const context = this.#context;
    const [first, second, third] = parts as [Code, Code, Code];
    const branches = (): Promise<Known>[] => parts.map((part) => this.#run(part, known));
    const join = async (all: Promise<Known>[]): Promise<Known> => [...new Set((await Promise.all(all)).flat())];
    const rest = parts.values();
    const lane = async (): Promise<Known> => {
      let latest = known;
      for (let part = rest.next(); !part.done; part = rest.next()) latest = await this.#run(part.value, latest);
      return latest;
    };
    switch (kind) {
      case 'sequence':
        return lane();
      case 'limited':
        return join([lane(), lane()]);
      case 'all':
        return join(branches());
      case 'race':
      case 'abandon': {
        const all = branches();
        const winner = await Promise.race(all.map((branch, i) => branch.then(() => i)));
        // A change may empty a branch, and so alter the winner.
        const step = this.#played.flow.changes.length > 0 ? name : `${name} won by ${winner}`;
        const visits = this.#visit(step, known);
        await context.step(step, () => visits);
        return kind === 'race' ? join(all) : known;
      }
      case 'patched':
        return context.patched(name).then((isPatched) => {
          this.#played.got.set(name, isPatched);
          return isPatched ? this.#run(first, known) : known;
        });
      case 'if':
        return this.#run((await this.#wait(first as Wait)) ? second : third, [...known, (first as Wait).name]);
      case 'catch':
      case 'try':
      case 'rethrow':
        return this.#run(first, known).catch(async (error: unknown) => {
          const handled = await this.#run(second, kind === 'catch' ? [...known, (first as Work).name] : known);
          if (kind === 'rethrow') throw error;
          return handled;
        });
      case 'cancel': {
        const begun = this.#begin(first as Work | Wait, known);
        const ended = begun.catch(() => {});
        await this.#run(second, known);
        await begun.cancel();
        return ended.then(() => known);
      }
    }
  }
}

/** Takes the value of a signal, or undefined for a timeout. */
export const isApproval = (value: unknown): boolean => typeof value === 'number' && value % 2 === 0;

export class Round {
  readonly played: readonly Played[];
  readonly #stage: Stage;
  readonly #random: SeededRandom;

  constructor(stage: Stage, random: SeededRandom, flows: readonly Flow[]) {
    this.#stage = stage;
    this.#random = random;
    this.played = flows.map((flow) => new Played(flow));
  }

  /** Resolves when each run has ended or is held. In each turn, one or two workers with a random one of the releases are at work. */
  async play(releases: readonly Release[]): Promise<void> {
    const { client, elapse } = this.#stage;
    const random = this.#random;
    for (const [i, each] of this.played.entries())
      each.id = (await client.runs.submit('a', { processor: `flow${i}`, arguments: false, retry })).id;
    let open = this.played;
    for (let turn = 0; open.length > 0 && turn < turnsMax; turn++) {
      const isRough = turn < roughTurns;
      const drawn = Array.from({ length: 1 + random.below(2) }, () => releases[random.below(releases.length)]!);
      const stops = (isRough ? drawn : releases).map((release) => this.#startWorker(release));
      await Promise.all(open.map((each) => this.#signal(each, isRough)));
      await elapse(isRough ? 300 + random.below(3_000) : 20_000);
      await Promise.all(open.map((each) => this.#look(each)));
      await Promise.all(stops.map((stop) => stop(random.below(2) === 0)));
      for (const each of open) {
        if (each.state !== 'DEAD' || turn >= replayTurns) continue;
        each.id = (await client.dead.replay(each.id)).id;
        each.state = 'READY';
      }
      open = open.filter(({ state, isHeld }) => !finalStates.has(state as never) && !(isHeld && turn > replayTurns));
    }
    for (const { faults, state } of open) faults.add(`it is still ${state}`);
  }

  /** Returns a function that kills the worker. */
  #startWorker(release: Release): (drains: boolean) => Promise<void> {
    let worker!: Worker;
    const kill = this.#stage.program((_, runtime) => {
      const elapse: Elapse = (ms) => new Promise((resolve) => runtime.clock.timer(ms, () => resolve(ms)));
      const flows = this.played.map((each, i) => {
        const run = (isRestarted: boolean, context: ProcessorContext) =>
          new Execution(each, release, context, elapse).execute(isRestarted);
        return [`flow${i}`, { run, removed: release === 'new' ? each.flow.removed : [] }] as const;
      });
      const child = ({ ms, visits }: { ms: number; visits: Known[] }) => elapse(ms).then(() => visits);
      const processors = { ...Object.fromEntries(flows), child };
      worker = new Worker({ servers: [address], app: 'a', runtime, slots: 200, processors });
      return worker.on('failed', () => {}).start();
    });
    return async (drains) => {
      if (drains) await Promise.race([worker.drain(), this.#stage.elapse(30_000)]);
      kill();
    };
  }

  async #signal({ id, unsent }: Played, isRough: boolean): Promise<void> {
    const random = this.#random;
    while (unsent.length > 0 && (!isRough || random.below(3) === 0)) {
      const [name] = unsent.splice(random.below(unsent.length), 1);
      await this.#stage.client.runs.signal(id, name!, random.below(1_000)).catch((error: TaskdError) => {
        // The run has ended.
        if (error.code !== ErrorCode.CONFLICT) throw error;
      });
    }
  }

  async #look(played: Played): Promise<void> {
    const { state, waitReason } = await this.#stage.client.runs.get(played.id);
    played.state = state;
    played.isHeld = waitReason?.code === 'mismatch';
    if (played.isHeld) played.mismatch = JSON.stringify(waitReason);
  }
}
