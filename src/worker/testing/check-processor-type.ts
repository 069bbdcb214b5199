import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { checkInteger } from '../../base/option-values.js';
import { checkOptions, type OptionNames, shown } from '../../base/options.js';
import { type Duration, inMs } from '../../base/time-options.js';
import { difference, thrownLine, valueLine } from '../../base/user-code.js';
import { timeoutMsMax } from '../../model/job-definition.js';
import type { PayloadCodec } from '../../model/payload.js';
import { NodeClock } from '../../runtime/node/node-clock.js';
import { timeLimit } from '../processors/managed-processors.js';
import type { ManagedProcessor, ProcessorType } from '../processors/processor.js';
import { codeOf, isManaged } from '../processors/task-code.js';
import type { AttemptOutcome } from './attempt-outcome.js';
import { runProcessor } from './run-processor.js';

/** The settings and the example runs with which `checkProcessorType` tests a processor type. */
export interface ProcessorTypeCases<S> {
  /** What the factory is called with, to create the processors under test. */
  readonly settings: S;
  /** Arguments and expected results. Give at least two with different results, to detect mix-ups between runs. */
  readonly succeeds: readonly { readonly args: unknown; readonly value: unknown }[];
  /** Arguments with which a run must fail. */
  readonly fails: unknown;
  /** Arguments that make a run wait until its `context.signal` is aborted. */
  readonly waits: unknown;
  /** Counts open resources, such as connections. After `close`, the count must be the same as before `start`. */
  readonly openCount?: () => number;
  /** Encodes the arguments and results of the example runs. Default: JSON. */
  readonly codec?: PayloadCodec;
  /** Time limit for each run, and for each call of a processor's `start` or `close`. Default 5 s. */
  readonly limitMs?: Duration;
}

const caseNames: OptionNames<ProcessorTypeCases<unknown>> = {
  settings: true,
  succeeds: true,
  fails: true,
  waits: true,
  openCount: true,
  codec: true,
  limitMs: true,
};

/**
 * Tests a processor type. Rejects with INVALID unless its processors:
 * - return the right results, also for concurrent runs, and after a failed or cancelled run;
 * - throw in the `fails` case, and throw in the `waits` case once the signal is aborted;
 * - open nothing before `start`, leave nothing open after `close`, and are independent of each other.
 */
export async function checkProcessorType<S>(
  type: ProcessorType<S>,
  cases: ProcessorTypeCases<NoInfer<S>>,
): Promise<void> {
  const { limitMs } = checkOptions(cases, 'checkProcessorType', caseNames);
  checkInteger(limitMs, 'limitMs', 1, timeoutMsMax);
  if (!Array.isArray(cases.succeeds) || cases.succeeds.length < 2 || !('fails' in cases && 'waits' in cases)) {
    const remedy = 'give "succeeds" (at least two { args, value }), "fails" and "waits"';
    throw invalid(`checkProcessorType lacks cases: ${remedy}`);
  }
  const trial = new Trial(type, cases);
  try {
    await trial.run();
  } catch (cause) {
    await trial.cleanUp();
    throw new TaskdError(ErrorCode.INVALID, `the processor type breaks a rule: ${(cause as Error).message}`, { cause });
  }
}

class Trial<S> {
  readonly #clock = new NodeClock();
  readonly #type: ProcessorType<S>;
  readonly #cases: ProcessorTypeCases<S>;
  readonly #open = new Set<ManagedProcessor>();

  constructor(type: ProcessorType<S>, cases: ProcessorTypeCases<S>) {
    this.#type = type;
    this.#cases = cases;
  }

  async run(): Promise<void> {
    const { openCount = () => 0, succeeds, fails } = this.#cases;
    const before = openCount();
    const [processor, other] = [this.#create(), this.#create()];
    if (openCount() !== before)
      throw new Error('it opens something before start() is called, but a worker may never start the processor');
    for (const each of [processor, other]) {
      await this.#within('start', () => each.start?.());
      this.#open.add(each);
    }
    for (const each of succeeds) await this.#expect(processor, [each], 'alone');
    await this.#expect(processor, [...succeeds, ...succeeds, ...succeeds], 'at the same time as other runs');
    const failed = await this.#within('the run that must fail', () => this.#attempt(processor, fails));
    if (failed.outcome !== 'failed') throw new Error(`the run with ${valueLine(fails)} succeeded: throw to fail a run`);
    await this.#expect(processor, succeeds, 'after a failed run');
    await this.#checkCancel(processor);
    await this.#expectStop(processor, AbortSignal.abort(), 'a run whose signal was aborted before the call');
    await this.#expect(processor, succeeds, 'after a cancelled run');
    await this.#close(other);
    await this.#expect(processor, succeeds, 'after another processor of this type was closed');
    await this.#close(processor);
    if (openCount() !== before) throw new Error(`openCount is ${openCount()} after close, but was ${before} at first`);
  }

  /** Closes the processors that a failed check has left open, so that the test's process can exit. */
  async cleanUp(): Promise<void> {
    await Promise.allSettled([...this.#open].map((processor) => this.#close(processor)));
  }

  #create(): ManagedProcessor {
    const processor = this.#type(this.#cases.settings);
    if (!isManaged(processor)) throw new Error(`it returned ${shown(processor)}: return { process(args, context) }`);
    codeOf('checked', processor);
    return processor;
  }

  /** Cancels a run while other runs are in progress. */
  async #checkCancel(processor: ManagedProcessor): Promise<void> {
    const cancel = new AbortController();
    this.#clock.timer(10, () => cancel.abort());
    const others = new Promise((resolve, reject) => {
      const begin = () => this.#expect(processor, this.#cases.succeeds, 'while another run was cancelled');
      // Register this listener before the processor registers its own, so that the other runs begin just before the
      // processor sees the cancel.
      cancel.signal.addEventListener('abort', () => void begin().then(resolve, reject));
    });
    const [stopped, unaffected] = await Promise.allSettled([
      this.#expectStop(processor, cancel.signal, 'a run whose signal was aborted'),
      others,
    ]);
    for (const each of [stopped, unaffected]) if (each.status === 'rejected') throw each.reason;
  }

  async #expectStop(processor: ManagedProcessor, cancel: AbortSignal, what: string): Promise<void> {
    let hasEnded = false;
    const watched: ManagedProcessor = {
      async process(args, context) {
        try {
          return await processor.process(args, context);
        } finally {
          hasEnded = true;
        }
      },
    };
    const { outcome } = await this.#within(what, () => this.#attempt(watched, this.#cases.waits, cancel));
    if (outcome === 'succeeded') throw new Error(`${what} succeeded: throw signal.reason for unfinished work`);
    if (outcome === 'failed') throw new Error('the run for the "waits" case failed before it was cancelled');
    if (!hasEnded) throw new Error(`${what} did not end: pass context.signal to every operation that the run awaits`);
  }

  /** Runs the cases at the same time, and compares their results. */
  async #expect(processor: ManagedProcessor, cases: ProcessorTypeCases<S>['succeeds'], when: string): Promise<void> {
    const runs = cases.map(async ({ args, value }) => {
      const what = `the run with ${valueLine(args)}, ${when},`;
      const ended = await this.#within(what, () => this.#attempt(processor, args));
      if (ended.outcome !== 'succeeded') throw new Error(`${what} threw ${thrownLine(ended.error)}`);
      const problem = difference(ended.value, value);
      if (problem !== '') throw new Error(`${what} returned ${problem}`);
    });
    await Promise.all(runs);
  }

  #attempt(processor: ManagedProcessor, args: unknown, cancel?: AbortSignal): Promise<AttemptOutcome<unknown>> {
    const { codec } = this.#cases;
    const options = { ...(codec && { codec }), ...(cancel && { cancel }) };
    return runProcessor((given: unknown, context) => processor.process(given, context), args, options);
  }

  #close(processor: ManagedProcessor): Promise<unknown> {
    this.#open.delete(processor);
    return this.#within('close', () => processor.close?.());
  }

  #within<T>(what: string, call: () => T | Promise<T>): Promise<T> {
    const work = (async () => call())().catch((cause: unknown) => {
      throw new Error(`${what} threw ${thrownLine(cause)}`, { cause });
    });
    return timeLimit<T>(this.#clock, inMs(this.#cases).limitMs ?? 5_000, what, work);
  }
}
