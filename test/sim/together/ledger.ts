/** What processors and clients have seen. The checkers know nothing else. All times are those of the world. */
import { deadStates, finalStates, type Run } from '../../../src/model/run.js';
import type { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { offsetOf, shardOf } from '../budgets/notes.js';
import { FiresOnce } from '../fires-once.js';
import { NoDoubleStart } from '../no-double-start.js';
import { type Talk, talksOf } from './conversations/talks.js';
import { Dice, type Feature } from './features.js';
import { Mail, roomsOf } from './mailbox/mail.js';
import {
  type App,
  type BudgetName,
  type Limits,
  lateRecipeOf,
  type Recipe,
  recipesOf,
  sharedKeyRecipesOf,
  type Task,
  tenantRecipesOf,
  type Uses,
} from './recipes.js';
import { Books } from './undo/books.js';
import { tripsOf } from './undo/plans.js';

export interface Period {
  readonly fromMs: number;
  toMs: number;
}

/** One call of a processor. */
export interface Call {
  readonly run: Known;
  readonly task: Task;
  readonly lease: number;
  readonly attempt: number;
  readonly attemptsMax: number;
  readonly worker: string;
  readonly atMs: number;
  /** False if the call may resume an attempt, or undo it. */
  readonly isStart: boolean;
  readonly isSummary: boolean;
  /** The label `customer`. */
  readonly tenant: string | undefined;
  readonly uses: Uses;
  /** From the call of `used` on. */
  used?: { readonly totals: Uses; readonly atMs: number; isStored: boolean };
}

/** One try of a step with `uses`, or one call of a batch with `uses`, under its first run. `uses` and `atMs` are its own. */
export interface Payment extends Call {
  /** A time before it was granted. */
  readonly askedMs: number;
}

export interface Throttle extends Period {
  readonly call: Call;
  readonly budget: BudgetName | undefined;
}

/** A time in which a call has worked, and its lease was certainly valid. */
export interface Work extends Period {
  readonly call: Call;
  readonly what: string;
  readonly payment: Payment | undefined;
}

/** The time in which a run has a slot, from its worker's events. */
export interface Stay extends Period {
  readonly runId: string;
  readonly processor: string;
  outcome?: 'completed' | 'failed' | 'stopped' | 'suspended' | 'throttled';
}

/** One life of a worker, from its first connection until its process starts again. */
export interface WorkerLife extends Period {
  readonly id: string;
  readonly app: App;
  /** Each number of slots that it has had, oldest first. */
  readonly slots: { readonly fromMs: number; readonly count: number }[];
  readonly stays: Stay[];
}

/** From the answer that confirms a pause or a limit, until the call that lifts it. */
export interface Control extends Period {
  readonly name: string;
  /** A pause has the concurrency 0. */
  readonly limits: Limits;
  /** True if payments count too. */
  readonly isOfBudget?: boolean;
  /** 0 if the control doesn't concern the call. */
  costOf(call: Call): number;
}

/** From the call of `pauseWorker` for a worker of `shop`, until the answer of `resumeWorker`. */
export interface WorkerPause extends Period {
  readonly worker: string;
  /** From the answer of the first call until the second call. */
  readonly sure: Period;
}

/** From the call of `submit` until its answer. `run` is undefined if it has failed. */
export interface Submit extends Period {
  readonly recipe: Recipe;
  readonly number: number;
  readonly idempotencyKey: string | undefined;
  run?: Known;
  isDuplicate?: boolean;
}

/** What is known of one run. */
export class Known {
  readonly id: string;
  /** When its id was first seen. */
  readonly seenMs: number;
  /** Undefined if nobody has seen the run's arguments. */
  recipe: Recipe | undefined;
  /** Its caller or its parent. */
  above: Known | undefined;
  isPart = false;
  replayOf: Known | undefined;
  /** The latest answer about it. */
  view: Run | undefined;
  /** The call that has created it. */
  created: Period | undefined;
  readonly calls: Call[] = [];
  /** What was done to it, or was tried. */
  readonly actions: Feature[] = [];
  /** When its processor or a client first did each of these. */
  readonly did: Map<'write' | 'undo' | 'fail' | 'tolerate' | 'return' | 'signal' | 'erase', number> = new Map();

  constructor(id: string, seenMs: number) {
    this.id = id;
    this.seenMs = seenMs;
  }

  get settings(): Partial<Recipe['settings']> {
    return this.recipe?.settings ?? {};
  }

  /** The label `customer`. */
  get tenant(): string | undefined {
    return this.calls[0]?.tenant ?? this.view?.labels?.customer;
  }

  get isDead(): boolean {
    return this.view !== undefined && deadStates.includes(this.view.state);
  }

  get isOverdue(): boolean {
    return this.view?.state === 'TIMED_OUT' && this.view.error.includes('(finishWithinMs)');
  }

  /** True if a cancel or its deadline to finish has ended it. */
  get isStopped(): boolean {
    return this.view?.state === 'CANCELLED' || this.isOverdue;
  }

  get hasEnded(): boolean {
    return this.view !== undefined && finalStates.has(this.view.state);
  }

  /** The run and those above it, nearest first. */
  get path(): Known[] {
    return [this, ...(this.above?.path ?? [])];
  }

  /** Its parent if it is a part, or else this run. */
  get whole(): Known {
    return this.isPart ? this.above! : this;
  }

  /** The run that this one replays, through all replays, or else this one. */
  get origin(): Known {
    return this.replayOf?.origin ?? this;
  }

  has(feature: Feature): boolean {
    return this.recipe?.features.has(feature) ?? false;
  }

  isBefore(other: Known): boolean {
    return shardOf(this.id) === shardOf(other.id) && offsetOf(this.id) < offsetOf(other.id);
  }

  toString(): string {
    const facts = [this.recipe?.name, this.view?.state, this.view?.error, this.view?.waitsFor, ...this.actions];
    const links = [this.above && `below ${this.above.id}`, this.replayOf && `replay of ${this.replayOf.id}`];
    return `run ${this.id} (${[...facts, ...links].filter(Boolean).join(', ')})`;
  }
}

export const described = ({ run, lease, atMs }: Call): string => `${run} with lease ${lease} at ${atMs.toFixed(0)} ms`;

export class Ledger {
  readonly world: SimWorld;
  readonly dice: Dice;
  readonly features: readonly Feature[];
  readonly roots: readonly Recipe[];
  readonly recipes: ReadonlyMap<string, Recipe>;
  readonly mail: Mail;
  readonly books: Books;
  readonly talks: ReadonlyMap<string, Talk>;
  readonly calls: Call[] = [];
  readonly payments: Payment[] = [];
  readonly works: Work[] = [];
  readonly workers: WorkerLife[] = [];
  readonly submits: Submit[] = [];
  readonly controls: Control[] = [];
  readonly workerPauses: WorkerPause[] = [];
  /** From the throw of each `Throttled` until its end. */
  readonly throttles: Throttle[] = [];
  /** The times in which faults, or moves of the shards, may have an effect. */
  readonly troubles: Period[] = [];
  /** When schedulers have acquired shards. They do that without a fault too, while they share the shards out. */
  readonly takeoversMs: number[] = [];
  readonly starts: NoDoubleStart = new NoDoubleStart(({ message }) => this.broken(`one lease: ${message}`));
  readonly fires: FiresOnce = new FiresOnce(({ message }) => this.broken(`fires: ${message}`));
  /** The idempotency keys of the steps that are known to be stored. */
  readonly storedSteps: Set<string> = new Set();
  /** By run and step: a time before the next try asks to pay. A later execution may get what an earlier one has asked for. */
  readonly asks: Map<string, number> = new Map();
  readonly counts: Record<string, number> = {};
  /** Called when a client or a processor has got something that the cluster must not lose. */
  onPromise: (isSubmit: boolean) => void = () => {};
  readonly #runs = new Map<string, Known>();
  readonly #done = new Set<string>();

  constructor(world: SimWorld, seed: number, features: readonly Feature[]) {
    this.world = world;
    this.dice = new Dice(seed);
    this.features = features;
    this.roots = recipesOf(this.dice, features);
    this.mail = new Mail(this.has('mailbox') ? roomsOf(this.dice) : []);
    this.books = new Books(this.has('undo') ? tripsOf(this.dice) : []);
    this.talks = this.has('conversations') ? talksOf(this.dice) : new Map();
    const withChildren = (recipe: Recipe): Recipe[] => [
      recipe,
      ...recipe.children.concat(recipe.undoer ?? []).flatMap(withChildren),
    ];
    const all = [
      ...this.roots.flatMap(withChildren),
      ...(this.has('per') ? tenantRecipesOf(this.dice) : []),
      ...(this.has('tenants on one key') ? sharedKeyRecipesOf(this.dice) : []),
      ...(this.has('late leases') ? [lateRecipeOf(this.dice)] : []),
    ];
    this.recipes = new Map(all.map((recipe) => [recipe.name, recipe]));
    for (const { name, app, features, settings, stepUses } of all)
      this.note(`recipe ${name} in ${app}: ${[...features].join(', ')}: ${JSON.stringify({ ...settings, stepUses })}`);
  }

  get nowMs(): number {
    return this.world.nowMs;
  }

  get runs(): Known[] {
    return [...this.#runs.values()];
  }

  has(feature: Feature): boolean {
    return this.features.includes(feature);
  }

  run(id: string): Known {
    if (!this.#runs.has(id)) this.#runs.set(id, new Known(id, this.nowMs));
    return this.#runs.get(id)!;
  }

  /** Notes an answer about a run. */
  saw(view: Run): Known {
    const run = this.linked(view.id, view);
    if (run.hasEnded && run.view!.state !== view.state && finalStates.has(view.state))
      this.broken(`final states: ${run} is now ${view.state}`);
    if (run.view?.state !== view.state) this.note(`run ${view.id} is ${view.state}: ${view.waitsFor || view.error}`);
    if (!run.hasEnded) run.view = view;
    if (view.replayOf !== undefined) run.replayOf = this.run(view.replayOf);
    const task =
      view.arguments.length === 0 || view.argumentsBytes
        ? undefined
        : (JSON.parse(Buffer.from(view.arguments).toString()) as Task);
    run.recipe ??= this.recipes.get(task?.recipe ?? view.job) ?? run.replayOf?.recipe;
    if (run.hasEnded) this.starts.isOver(view.id, view.state, this.nowMs);
    return run;
  }

  linked(id: string, { caller, part }: Pick<Run, 'caller' | 'part'>): Known {
    const run = this.run(id);
    const above = part?.parent ?? caller;
    if (above !== undefined) run.above ??= this.run(above);
    run.isPart ||= part !== undefined;
    return run;
  }

  /** An erasure reaches descendants. A run and its replays share theirs. */
  mayBeErased({ path }: Known): boolean {
    return this.runs.some(
      ({ actions, origin }) => actions.includes('erase') && path.some((run) => run.origin === origin),
    );
  }

  /** True only the first time for each `what`. */
  isFirst(what: string): boolean {
    return this.#done.size < this.#done.add(what).size;
  }

  isCalm(fromMs = 0, toMs: number = this.nowMs): boolean {
    return this.troubles.every((each) => each.toMs < fromMs || each.fromMs > toMs);
  }

  count(name: string): void {
    this.counts[name] = (this.counts[name] ?? 0) + 1;
  }

  note(text: string): void {
    this.world.log.add('info', 'ledger', {}, text);
  }

  /** Ends the world. The text begins with the name of the rule, and a colon. */
  broken(text: string): void {
    this.world.fail(new BrokenRule(text));
  }
}

export class BrokenRule extends Error {
  get rule(): string {
    return this.message.split(':')[0]!;
  }
}
