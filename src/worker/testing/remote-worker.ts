/** Lets a worker in another process execute the runs of a unit test. programs/kit-server does this for Python. */
import type { taskd } from '../../net/wire/generated/messages.js';
import type { Attempt } from '../attempts/attempt.js';
import type { Report } from '../attempts/report.js';
import type { Prepare } from '../preparer.js';
import type { Processor } from '../processors/processor.js';
import type { Step } from '../steps/journal-link.js';
import type { CheckedOptions } from './attempt-options.js';

/** What the remote worker sees of a `TestedRun`. */
interface RunOfTest {
  readonly isChild: boolean;
}

/** What it sees of a `TestAttempt`. */
export interface EndedAttempt {
  readonly tested: RunOfTest;
  readonly attempt: Attempt;
  readonly journal: { signalOf(wait: number): number };
}

export interface RemoteWorker {
  /** Where the virtual clock begins. */
  readonly startMs: number;
  /** Tests with different seeds have different idempotency keys. */
  readonly keySeed: number;
  /** The children whose settings the scheduler gives to a call that lacks them. */
  readonly declarations: readonly taskd.TaskDeclaration.$Properties[];
  readonly prepare: Prepare;
  /** Returns a processor that waits for the worker's report. */
  processorOf(name: string): Processor;
  /** Gets the scheduler's warnings about any run. */
  warned(text: string): void;
  stored(run: RunOfTest, step: Step): void;
  ended(attempt: EndedAttempt, report: Report): void;
}

export interface TestOptions extends CheckedOptions {
  /** With it, `children` gives only names, and `onOutput` gets payloads. */
  readonly remote?: RemoteWorker | undefined;
}
