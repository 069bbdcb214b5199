/**
 * The spans of one execution's steps, waits and calls. What an earlier execution has done gets no second span.
 *
 * A span can't outlive its process, but a wait can. So the first execution that sees the end of a wait makes its span,
 * with the times from the journal. A call's span can't be made that late, because it is the parent of the child's spans.
 * It ends when the call is stored.
 */
import { taskd } from '../../net/wire/generated/messages.js';
import type { Clock } from '../../runtime/clock.js';
import { type Attributes, Span } from '../../runtime/node/tracing.js';
import { messagingAttributes } from '../attempts/span-attributes.js';
import type { JournalEntry, JournalStart, Step } from './journal-link.js';

const { StepKind } = taskd;

export interface TracedRun {
  readonly runId: string;
  readonly app: string;
  /** The run's trace context, or empty. */
  readonly traceparent: string;
}

interface Wait {
  readonly opening: Step;
  readonly startMs: number;
  readonly parent: Span;
}

export class StepSpans {
  readonly #run: TracedRun;
  readonly #execution: Span;
  readonly #start: JournalStart;
  readonly #clock: Clock;
  /** The open waits, by the id of their entry. */
  readonly #waits = new Map<number, Wait>();
  /** The waits that have ended since the last entry that an earlier execution is known to have seen. */
  #closed: (readonly [Wait, JournalEntry])[] = [];
  /** The calls that are being stored, by name. */
  readonly #calls = new Map<string, Span>();

  constructor(run: TracedRun, execution: Span, start: JournalStart, clock: Clock) {
    this.#run = run;
    this.#execution = execution;
    this.#start = start;
    this.#clock = clock;
  }

  /** The span in which the processor's code now is. */
  get active(): Span {
    return Span.active() ?? this.#execution;
  }

  /** Calls the function of a step. `number` counts its tries from 1. */
  aroundTry(name: string, number: number, call: () => unknown): unknown {
    const attributes = { ...this.#attributes(name), 'taskd.step.try': number };
    return this.active.child(`step ${name}`, { attributes }).around(call);
  }

  /** Begins the span of a call, and returns its traceparent. */
  beginCall({ name, app, child }: Step, parent: Span): string {
    const attributes = {
      ...this.#attributes(name!),
      ...messagingAttributes('send', app || this.#run.app, child!.processor!),
    };
    const span = parent.child(`call ${name}`, { kind: 'producer', attributes });
    this.#calls.set(name!, span);
    return span.traceparent;
  }

  refused(name: string, error: Error): void {
    this.#calls.get(name)?.fail(error);
  }

  /** Returns the steps to store. See `Step.traceparent`. */
  marked(steps: readonly Step[]): readonly Step[] {
    const traceparent = this.#run.traceparent === '' && this.#execution.traceparent;
    return traceparent ? steps.map((step) => ({ ...step, traceparent })) : steps;
  }

  /** Call this for each entry of the journal, in order. */
  applied(entry: JournalEntry, index: number): void {
    const { id, step } = entry;
    const { length, seenEntries = 0, isNewAttempt } = this.#start;
    const isEarlier = index < length;
    if (step.kind === StepKind.STEP_KIND_CALL) {
      this.#calls.get(step.name!)?.end();
      this.#calls.delete(step.name!);
    } else if (step.kind === StepKind.STEP_KIND_SLEEP || step.kind === StepKind.STEP_KIND_WAIT) {
      const parent = isEarlier && this.#run.traceparent ? Span.remote(this.#run.traceparent) : this.#execution;
      this.#waits.set(id, { opening: step, startMs: entry.appendMs ?? this.#clock.wallMs(), parent });
    } else if (step.closes != null && this.#waits.has(step.closes)) {
      this.#closed.push([this.#waits.get(step.closes)!, entry]);
      this.#waits.delete(step.closes);
    }
    if (isEarlier && (id !== 0 || index < seenEntries || isNewAttempt)) this.#closed = [];
    if (index >= length - 1) for (const [wait, closing] of this.#closed.splice(0)) this.#record(wait, closing);
  }

  /** The processor has returned, so no execution will see the end of what is still open. */
  returned(): void {
    for (const wait of this.#waits.values()) this.#record(wait);
    this.#waits.clear();
    for (const span of this.#calls.values()) span.end();
  }

  #record({ opening, startMs, parent }: Wait, closing?: JournalEntry): void {
    const isSleep = opening.kind === StepKind.STEP_KIND_SLEEP;
    const name = `${isSleep ? 'sleep' : 'waitFor'} ${opening.signalNames?.join(', ') || opening.signalName || opening.name}`;
    const attributes = { ...this.#attributes(opening.name!), 'taskd.step.state': stateOf(isSleep, closing?.step) };
    const link = closing?.step.kind === StepKind.STEP_KIND_SIGNAL ? (closing.step.traceparent ?? '') : '';
    parent.child(name, { attributes, startMs, link }).end(Math.max(startMs, closing?.appendMs ?? this.#clock.wallMs()));
  }

  #attributes(name: string): Attributes {
    return { 'taskd.run': this.#run.runId, 'taskd.step.name': name };
  }
}

/** As `RunStep.state`. */
function stateOf(isSleep: boolean, closing: Step | undefined): string {
  if (closing === undefined || closing.isCancel || closing.isOwnCancel) return 'cancelled';
  return isSleep || closing.kind === StepKind.STEP_KIND_SIGNAL ? 'succeeded' : 'timed-out';
}
