import { isTaskdError } from '../../../src/base/errors.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { elapse } from '../../../src/runtime/waiting.js';
import { AttemptStopped, NonRetryable, type ProcessorContext, StepFailed } from '../../../src/worker/worker.js';
import type { Flow, Ledger } from './ledger.js';
import { has, type Plan, type Scene, signalName } from './plans.js';

/** Each error that a plan causes on purpose has this text. */
export const planned = 'as planned';
/** The errors with which the faults can make any run a dead letter. */
export const causedByFaults: RegExp = /\blost\b/;
export const runRetry = { attemptsMax: 20, delaysMs: [200] } as const;

/** The faults are over by then, and so are their consequences. */
const calmAfterMs = 20_000;
const stepRetry = { retry: { attemptsMax: 3, delaysMs: [30, 1_500] } };

/** One call of the processor. It acts out a plan, and tells the ledger what it does and sees. */
export class Execution {
  readonly #runtime: Runtime;
  readonly #ledger: Ledger;
  readonly #plan: Plan;
  readonly #context: ProcessorContext;
  readonly #flow: Flow;
  #signalsTaken = 0;

  constructor(runtime: Runtime, ledger: Ledger, plan: Plan, context: ProcessorContext) {
    this.#runtime = runtime;
    this.#ledger = ledger;
    this.#plan = plan;
    this.#context = context;
    this.#flow = ledger.flow(plan.id);
  }

  /** Resolves with the flow's name. */
  async run(): Promise<string> {
    const { id, scenes } = this.#plan;
    this.#ledger.hasRun(id, this.#context.runId);
    this.#ledger.counts.executions++;
    try {
      for (const [i, scene] of scenes.entries()) await this.#act(scene, `${i} ${scene.kind}`);
      return id;
    } catch (error) {
      if (error instanceof AttemptStopped) {
        if (error.stopCause === 'cancelled') await this.#compensate();
      } else if (!isTaskdError(error) && !String(error).includes(planned)) {
        const isFault = error instanceof StepFailed && causedByFaults.test(error.message);
        if (!isFault) this.#fail(`the processor got ${error}`);
      }
      throw error;
    }
  }

  async #act(scene: Scene, name: string): Promise<unknown> {
    const { random } = this.#runtime;
    const isFirstRun = this.#context.runId === this.#flow.runs[0];
    switch (scene.kind) {
      case 'steps':
        await Promise.all([this.#step(`${name} a`), this.#step(`${name} b`).then(() => this.#step(`${name} c`))]);
        return this.#step(name);
      case 'changed code': {
        // Each execution has other steps, in another order.
        const letters = ['a', 'b', 'c', 'd'];
        while (letters.length > 2) await this.#step(`${name} ${letters.splice(random.below(letters.length), 1)}`);
        return this.#sleep(name, 1_500);
      }
      case 'race':
        return this.#race(name);
      case 'retries': {
        const failures = this.#plan.id.length % 2 === 0 ? 1 : Number.POSITIVE_INFINITY;
        const outcome = await this.#step(name, { failures, options: stepRetry }).catch(this.#orFailed);
        // The replay of a dead letter tries a failed step again, unless another step has begun after it.
        await this.#step(`${name} next`);
        return this.#saw(name, outcome);
      }
      case 'caught': {
        const outcome = await this.#step(name, { failures: 1 }).catch(this.#orFailed);
        // The failure is stored only when the next step begins.
        await this.#step(`${name} next`);
        this.#saw(name, outcome);
        return this.#sleep(`${name} pause`, 1_500);
      }
      case 'failed attempt':
        await this.#step(`${name} before`);
        return this.#step(name, { failures: 1 });
      case 'sleep':
        return this.#sleep(name, random.unit() * 3_000);
      case 'signals':
        return this.#takeSignals(name, this.#signalsTaken + scene.count);
      case 'children':
        return Promise.all(scene.children.map((child) => this.#call(child)));
      case 'needed child': {
        const child = scene.children[0]!;
        const run = { processor: 'flow', arguments: child as never, app: child.app, retry: runRetry };
        return this.#saw(child.id, await this.#context.call(child.id, run));
      }
      case 'abandoned child':
        return Promise.race([this.#call(scene.children[0]!), this.#sleep(name, random.unit() * 1_500)]);
      case 'dies':
        if (isFirstRun) throw new NonRetryable(`it dies ${planned}`);
        return;
      case 'dies in a step':
        return this.#step(name, { isFatal: isFirstRun, options: stepRetry });
      case 'redo': {
        // In the replay, the second step must run again with a new key, and the signal must be there again.
        const label = this.#flow.isRedone && !isFirstRun ? 'redone again' : 'redone';
        await this.#step('kept');
        await this.#step('redone', { label });
        if (!this.#flow.calls.has(label)) this.#fail('the replay from a step has not run that step');
        await this.#takeSignals(label, 1);
        if (isFirstRun) throw new NonRetryable(`it needs a redo ${planned}`);
        return;
      }
      case 'patched':
        return this.#patched(name);
      case 'calm':
        return this.#sleep(name, calmAfterMs);
      case 'slow work':
        return Promise.race([this.#context.waitFor(name), elapse(this.#runtime.clock, 1_500)]);
      case 'slow step':
        return this.#step('slow step', { workMs: 14_000 });
      case 'forever':
        // The simulator fails if the cancel of this branch counts as an unhandled rejection.
        void this.#context.waitFor(`${name} beside`).then(() => {});
        await this.#context.waitFor(name);
        return this.#fail('a wait has ended without a signal');
    }
  }

  /**
   * A step whose function returns another value at each call, after it has failed `failures` times. `label` is its name
   * in the ledger.
   */
  async #step(
    name: string,
    { failures = 0, isFatal = false, label = name, options = {}, workMs }: StepPlan = {},
  ): Promise<string> {
    const { clock, random } = this.#runtime;
    const { step, leaseToken } = this.#context;
    const work = async ({ idempotencyKey }: { idempotencyKey: string }): Promise<string> => {
      const count = this.#ledger.called(this.#plan.id, label, idempotencyKey, leaseToken);
      await elapse(clock, workMs ?? random.unit() * (random.below(6) === 0 ? 1_500 : 30));
      if (isFatal) throw new NonRetryable(`the step dies ${planned}`);
      if (count <= failures) throw new Error(`the step fails ${planned}`);
      return `${label} #${count}`.padEnd(random.below(8) === 0 ? 2_000 : 0, '.');
    };
    const value = await step(name, work, options);
    if (!value.startsWith(`${label} #`)) this.#fail(`the step "${label}" gave ${value.slice(0, 40)}`);
    return this.#saw(label, value);
  }

  async #sleep(name: string, ms: number): Promise<void> {
    await this.#context.sleep(name, Math.round(ms));
    this.#saw(name, 'over');
  }

  /** The code always has the first patch, and gets the second after the run has passed its place. */
  async #patched(name: string): Promise<void> {
    const { patched, leaseToken } = this.#context;
    if (!(await patched('first'))) this.#fail('a run of the new code takes the old branch');
    const hasPassed = (this.#flow.seen.get(name)?.leaseToken ?? leaseToken) < leaseToken;
    if (hasPassed && (await patched('second'))) this.#fail('a run of the old code takes the new branch');
    await this.#step(name);
    for (const pause of ['a', 'b']) await this.#sleep(`${name} ${pause}`, 1_500);
  }

  /** The pause at the end lets the losers end too, so that later executions find all outcomes stored. */
  async #race(name: string): Promise<void> {
    const { random } = this.#runtime;
    const { step, sleep, waitFor } = this.#context;
    const work = (): Promise<void> => elapse(this.#runtime.clock, random.unit() * 60);
    const rivals: Promise<unknown>[] = [
      step(`${name} a`, work).then(() => step(`${name} after a`, work)),
      step(`${name} b`, work),
      sleep(`${name} c`, random.below(60)),
      waitFor(`${name} d`, { timeoutMs: 1 + random.below(60) }),
    ];
    const winner = await Promise.race(rivals.map((rival, i) => rival.then(() => i)));
    if (this.#flow.seen.has(name)) this.#ledger.counts.races++;
    this.#saw(name, winner);
    await this.#sleep(`${name} pause`, 1_500);
  }

  /** The operator sends the numbers from 0 on. The waits for odd ones have a timeout, which races with the signal. */
  async #takeSignals(name: string, total: number): Promise<void> {
    for (; this.#signalsTaken < total; this.#signalsTaken++) {
      const number = this.#signalsTaken;
      const label = `${name} ${number}`;
      const timeout = number % 2 === 1 ? { timeoutMs: 1 + this.#runtime.random.below(1_000) } : undefined;
      const wait = this.#context.waitFor(signalName(number), timeout);
      if (timeout === undefined) await this.#remindUntil(label, wait);
      const signal = await wait;
      if (signal !== undefined && !this.#flow.seen.has(label)) this.#ledger.counts.signals++;
      this.#saw(label, signal);
      if (signal !== undefined && signal.value !== number) this.#fail(`got the signal ${signal.value}, not ${number}`);
    }
  }

  /** Races the wait with one sleep after another. */
  async #remindUntil(waitName: string, wait: Promise<unknown>): Promise<void> {
    for (let round = 0; ; round++) {
      const name = `${waitName} reminder ${round}`;
      const sleep = this.#context.sleep(name, 1 + this.#runtime.random.below(1_000 * 2 ** round));
      if (this.#saw(name, await Promise.race([(async () => await wait)(), sleep])) !== undefined) return;
    }
  }

  async #call(child: Plan): Promise<void> {
    const run = { processor: 'flow', arguments: child as never, app: child.app, retry: runRetry };
    const outcome = await this.#context.call(child.id, run).catch((error: unknown) => {
      if (!(error instanceof StepFailed)) throw error;
      const isExpected = has(child, 'dies') || this.#flow.cancels > 0 || causedByFaults.test(error.message);
      if (!isExpected) this.#fail(`the child ${child.id} has failed: ${error.message}`);
      return 'failed';
    });
    if (outcome !== 'failed' && (outcome !== child.id || has(child, 'dies') || has(child, 'forever')))
      this.#fail(`the child ${child.id} gave ${outcome}`);
    // A replay makes a failed call again, unless a step has begun after it.
    if (outcome === 'failed') await this.#step(`${child.id} next`);
    this.#saw(child.id, outcome);
  }

  async #compensate(): Promise<void> {
    await this.#step('undo', { options: { cancellable: false } });
    if (has(this.#plan, 'slow step') && !this.#flow.seen.has('slow step'))
      this.#fail('it has undone work that was under way');
    this.#ledger.counts.compensations++;
  }

  #saw<T>(name: string, outcome: T): T {
    this.#ledger.saw(this.#plan.id, name, outcome, this.#context.leaseToken);
    return outcome;
  }

  #fail(problem: string): void {
    this.#ledger.fail(this.#plan.id, problem);
  }

  readonly #orFailed = (error: unknown): string => {
    if (!String(error).includes(planned)) throw error;
    return 'failed';
  };
}

interface StepPlan {
  readonly failures?: number;
  readonly isFatal?: boolean;
  readonly label?: string;
  readonly workMs?: number;
  readonly options?: Partial<typeof stepRetry> & { readonly cancellable?: false };
}
