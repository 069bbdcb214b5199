import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import { TaskdClient } from '../../../src/client/client.js';
import { finalStates, type Run } from '../../../src/model/run.js';
import type { Address } from '../../../src/runtime/net.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import type { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { elapse } from '../../../src/runtime/waiting.js';
import { causedByFaults, planned, runRetry } from './execution.js';
import type { Flow, Ledger } from './ledger.js';
import { apps, has, neededChildren, type Plan, randomPlan, signalName, signalsOf } from './plans.js';

const flowsMax = 7;
const liveStates = ['SCHEDULED', 'READY', 'RUNNING', 'RETRY_WAIT', 'CANCELLING'] as const;

interface Order {
  readonly plan: Plan;
  /** When to cancel the run. */
  readonly cancelMs: number;
  /** Number of signals that were acknowledged. */
  sent: number;
}

/**
 * The client of the world `steps`. It submits flows, sends their signals, cancels them, and replays their dead letters.
 * It remembers its orders when its process is killed. Checks that each flow ends as planned, that a cancelled one has
 * compensated, and that no run is left in the end, so that no child is orphaned.
 */
export class Operator {
  /** True when all runs have ended. */
  isSettled = false;
  /** After this is set, nothing new is submitted. */
  isClosing = false;
  readonly #world: SimWorld;
  readonly #ledger: Ledger;
  readonly #servers: readonly Address[];
  readonly #splits: boolean;
  readonly #open = new Set<Order>();
  #submits = 0;
  #liveRuns: readonly Run[] = [];

  constructor(world: SimWorld, ledger: Ledger, servers: readonly Address[], splits: boolean) {
    this.#world = world;
    this.#ledger = ledger;
    this.#servers = servers;
    this.#splits = splits;
  }

  /** What keeps the world from settling, as text. */
  get awaited(): string {
    const flows = this.#started().map(({ plan }) => `${plan.id} (${this.#ledger.flow(plan.id).runs.join(', ')})`);
    const runs = this.#liveRuns.map(({ id, state, waitsFor }) => `${id} is ${state} (${waitsFor})`);
    return [...flows, ...runs].join('; ');
  }

  async run(runtime: Runtime): Promise<void> {
    const { clock, random } = runtime;
    runtime.process.onStop(() => runtime.process.exit(0));
    const client = new TaskdClient({ servers: this.#servers, runtime });
    for (const order of this.#open) void this.#attend(client, runtime, order);
    if (this.#splits) void client.apps.split(apps[0]!, 2).catch(expectPassing);
    while (!this.isClosing && this.#submits < flowsMax) {
      void this.#submit(client, runtime);
      await elapse(clock, random.unit() * 1_200);
    }
    while (!this.isSettled) {
      await elapse(clock, 1_000);
      if (this.isClosing) await this.#look(client).catch(expectPassing);
    }
  }

  async #submit(client: TaskdClient, runtime: Runtime): Promise<void> {
    const { random } = runtime;
    const plan = randomPlan(random, `flow-${this.#submits++}`.padEnd(6 + random.below(2), '+'));
    const cancelMs = has(plan, 'forever') ? this.#world.nowMs + random.unit() * 5_000 : Number.POSITIVE_INFINITY;
    const order = { plan, cancelMs, sent: 0 };
    this.#open.add(order);
    const limit = random.below(8) === 0 && { key: 'customer', concurrency: 1 };
    await client.runs
      .submit(plan.app, { processor: 'flow', arguments: plan as never, retry: runRetry, ...limit })
      .then(({ id }) => this.#ledger.hasRun(plan.id, id), expectPassing);
    await this.#attend(client, runtime, order);
  }

  async #attend(client: TaskdClient, runtime: Runtime, order: Order): Promise<void> {
    const { runs } = this.#ledger.flow(order.plan.id);
    while (this.#open.has(order)) {
      // If a submit got no answer, the run is known only once its processor starts.
      if (runs.length > 0) {
        await this.#signal(client, runtime, order).catch(expectPassing);
        await this.#advance(client, runtime, order).catch(expectPassing);
      }
      await elapse(runtime.clock, runtime.random.unit() * 1_500);
    }
  }

  /** Sends some signals, and may repeat earlier ones. They go to the first run, even if that was replayed. */
  async #signal(client: TaskdClient, { random }: Runtime, order: Order): Promise<void> {
    const id = this.#ledger.flow(order.plan.id).runs[0]!;
    while (order.sent < signalsOf(order.plan) && random.below(3) > 0) {
      const number = random.below(3) === 0 ? random.below(order.sent + 1) : order.sent;
      await client.runs.signal(id, signalName(number), number, { idempotencyKey: `number-${number}` });
      order.sent = Math.max(order.sent, number + 1);
      this.#ledger.onSeen();
    }
  }

  async #advance(client: TaskdClient, { random }: Runtime, order: Order): Promise<void> {
    const { plan } = order;
    const flow = this.#ledger.flow(plan.id);
    const run = await client.runs.get(flow.runs.at(-1)!);
    if (run.state === 'DEAD') {
      if (!run.error.includes(planned) && !causedByFaults.test(run.error)) this.#ledger.fail(plan.id, run.error);
      const isRedo = run.error.includes('needs a redo');
      flow.isRedone ||= isRedo;
      flow.replays++;
      const children = neededChildren(plan).map(({ id }) => this.#ledger.flow(id));
      // A replay of its caller replays a child, and so may the operator.
      for (const child of children) child.replays += 2;
      for (const child of children) {
        if (child.runs.length > 0 && random.below(3) === 0)
          await client.dead.replay(child.runs.at(-1)!).catch(expectPassing);
      }
      this.#ledger.hasRun(plan.id, (await client.dead.replay(run.id, isRedo ? { fromStep: 'redone' } : {})).id);
    } else if (finalStates.has(run.state)) {
      await this.#checkEnd(client, order, run);
      this.#open.delete(order);
    } else if (run.state !== 'CANCELLING' && this.#world.nowMs >= order.cancelMs && isFarEnough(order.plan, flow)) {
      flow.cancels++;
      await client.runs.cancel(run.id);
    }
  }

  async #checkEnd(client: TaskdClient, { plan, sent }: Order, run: Run): Promise<void> {
    const { seen, cancels } = this.#ledger.flow(plan.id);
    const fail = (problem: string): void => this.#ledger.fail(plan.id, problem);
    if (run.state !== (has(plan, 'forever') ? 'CANCELLED' : 'SUCCEEDED')) fail(`it is ${run.state}: ${run.error}`);
    if (cancels > 0 && seen.size > 0 && !seen.has('undo')) fail('it was cancelled, but has not compensated');
    if (has(plan, 'redo')) return;
    const timeline = await client.runs.timeline(run.id).catch((error: unknown) => {
      if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
    });
    if (timeline === undefined) return;
    const { steps, inbox } = timeline;
    const signals = [...inbox, ...steps.filter(({ state }) => state === 'succeeded')];
    for (let number = 0; number < sent && cancels === 0; number++) {
      const { length } = signals.filter(({ name }) => name.split(' #')[0] === signalName(number));
      if (length !== (number % 2 === 0 ? Math.ceil(sent / 2) : 1))
        fail(`the signal ${number} was taken or kept ${length} times`);
    }
    for (const { name, kind, state, value } of steps) {
      const outcome = seen.get(name)?.outcome;
      if (kind === 'step' && state === 'succeeded' && outcome !== undefined && outcome !== JSON.stringify(value))
        fail(`runs.steps has another value for "${name}" than the processor got`);
    }
  }

  async #look(client: TaskdClient): Promise<void> {
    const lists = apps.map((app) =>
      client.runs.list(app, { states: liveStates }).catch((error: unknown) => {
        if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
        return [];
      }),
    );
    this.#liveRuns = (await Promise.all(lists)).flat();
    this.isSettled = this.#liveRuns.length + this.#started().length === 0;
    // This scene draws its steps anew in each execution, so it may not fit its run for any time. No other may be held.
    for (const { id, waitReason } of this.#liveRuns) {
      if (waitReason?.code === 'mismatch' && `${waitReason['step']} ${waitReason['missing']}`.includes('changed code'))
        await client.runs.catchUp(id);
    }
  }

  #started(): Order[] {
    return [...this.#open].filter(({ plan }) => this.#ledger.flow(plan.id).runs.length > 0);
  }
}

/** Calls may fail with a `TaskdError` while a server is down. Any other error ends the simulation. */
function expectPassing(error: unknown): void {
  if (!isTaskdError(error) || error.code === ErrorCode.INVALID) throw error;
}

/** A flow with a slow step is cancelled during that step. */
function isFarEnough(plan: Plan, { calls }: Flow): boolean {
  return !has(plan, 'slow step') || calls.has('slow step');
}
