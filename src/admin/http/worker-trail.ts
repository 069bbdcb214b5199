/**
 * Turns what an HTTP worker says about its code into the facts that `model/flow-rules.ts` needs.
 *
 * A *trail* lists names of steps in the order of events. A name appears once when the code asks for that step, and again
 * when the code gets its outcome. For a worker that sends none, the trail is inferred from the journal.
 */
import { advanced, firstLine, type Past, type Position, placeOf, type StepFacts } from '../../model/flow-rules.js';
import { patchPrefix } from '../../model/past-check.js';
import { childCancelled } from '../../model/steps.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Step } from '../../worker/steps/journal-link.js';

/** The step that marks the place of a cancel in a journal without open waits. */
export const cancelName = 'taskd.cancel';

export interface JournalStep {
  readonly name: string;
  readonly firstId: number;
  readonly isCall: boolean;
  readonly isOpenCall: boolean;
  /** The indexes of its first and its last entry. */
  readonly first: number;
  readonly last: number;
  /** Its last entry, unless it is waiting. */
  readonly outcome: Step | undefined;
}

type Draft = { -readonly [K in keyof StepFacts]: StepFacts[K] };

export function followed(
  past: Past,
  steps: readonly JournalStep[],
  trail: readonly string[],
): { factsByName: Map<string, StepFacts>; position: Position } {
  const stored = new Map(
    steps.filter(({ name }) => name !== cancelName || trail.includes(name)).map((each) => [each.name, each]),
  );
  const factsByName = new Map([...stored].map(([name, step]) => [name, draftOf(step)]));
  let position = firstLine;
  let asks = 0;
  for (const name of trail) {
    const step = stored.get(name);
    const stepFacts = factsByName.get(name) ?? draftOf(undefined);
    factsByName.set(name, stepFacts);
    if (name.startsWith(patchPrefix)) stepFacts.isPatch = true;
    else if (stepFacts.askNumber === 0) stepFacts.askNumber = ++asks;
    else if (stepFacts.asksBefore === 0) {
      stepFacts.asksBefore = asks;
      // An outcome that the journal lacks is that of a try in this execution.
      if (step?.outcome === undefined) position = { ...position, isOnNewWork: true, asksBefore: asks };
      else position = advanced(past, position, stepFacts, reachOf(step.outcome, step.last));
    }
  }
  return { factsByName, position };
}

/** No execution can have gone on from a signal before its entry existed, although it may overtake a timer. */
const reachOf = (outcome: Step, index: number): number =>
  outcome.kind === taskd.StepKind.STEP_KIND_SIGNAL ? index : placeOf(outcome, index);

function draftOf(step: JournalStep | undefined): Draft {
  const outcome = step?.outcome;
  return {
    ...{ firstId: step?.firstId ?? 0, firstIndex: step?.first ?? Number.POSITIVE_INFINITY },
    ...{ askNumber: 0, asksBefore: 0, isPatch: false, isUnstored: outcome === undefined },
    isOpenCall: step?.isOpenCall ?? false,
    hasFailed: outcome?.kind === taskd.StepKind.STEP_KIND_FAILURE && !outcome.isOwnCancel,
    isCancelled: outcome?.isCancel === true,
    isCancelledPart: outcome?.isOwnCancel === true && !step!.isCall,
    isChildCancelled: outcome?.closes != null && outcome.errorName === childCancelled,
  };
}

/**
 * Infers a trail from the steps that the code has come to. It is taken to have their outcomes, unless a step that lies
 * ahead began while they were waiting: then they have lost a race. `steps` are in the order of their last entries.
 */
export function trailOfReached(steps: readonly JournalStep[], reached: ReadonlySet<string>): string[] {
  const asked = steps.filter(({ name }) => reached.has(name));
  const ahead = steps.filter(({ name }) => !reached.has(name)).map(({ first }) => first);
  const hasLost = ({ first, last }: JournalStep): boolean =>
    last > first + 1 && ahead.some((index) => index > first && index < last);
  return [...asked, ...asked.filter((each) => each.outcome !== undefined && !hasLost(each))].map(({ name }) => name);
}

/**
 * Infers the trail of the earlier executions. A worker doesn't learn of a wait that ends while it opens others. So if the
 * code has not seen the end of a call, only the result of a later step shows that it has handled it.
 */
export function trailOfJournal(steps: readonly JournalStep[], isSeen: (name: string) => boolean): string[] {
  const lastResult = steps.findLast(({ outcome }) => outcome !== undefined && outcome.closes == null)?.last ?? -1;
  const events = steps.flatMap(({ name, first, last, outcome }) => {
    const isLate = last > lastResult && !isSeen(name);
    const indexes = outcome === undefined ? [first] : [first, isLate ? Number.MAX_SAFE_INTEGER : last];
    return indexes.map((index) => ({ name, index }));
  });
  return events.sort((a, b) => a.index - b.index).map(({ name }) => name);
}
