/**
 * Turns what an HTTP worker says about its code into a `Trail`. The worker lists the names of steps in the order of events. A
 * name appears once when the code asks for that step, and again when the code gets its outcome. For a worker that sends no such
 * list, it is inferred from the journal.
 */
import type { JournalReader } from '../../model/journal/journal-reader.js';
import type { StoredStep } from '../../model/journal/stored-step.js';
import { type Past, Trail, Visit } from '../../model/journal/trail.js';
import type { PastCheck } from '../../model/past-check.js';
import { patchPrefix } from '../../model/step-keys.js';

/** `checked.check` gets each request. `checked.catchUp` has the names that will be stored with `Step.is_catch_up`. */
export function followed(
  journal: JournalReader,
  past: Past,
  names: readonly string[],
  checked?: { readonly check: PastCheck; readonly catchUp: ReadonlySet<string> },
): Trail {
  const trail = new Trail(journal, past, checked?.check);
  for (const name of names) {
    const stored = journal.steps.get(name);
    const visit = trail.visits.get(name);
    if (visit === undefined) {
      const asked = new Visit(name, stored, checked?.catchUp.has(name) ?? false);
      if (name.startsWith(patchPrefix)) trail.patched(asked);
      else trail.asked(asked);
    } else if (visit.askNumber > 0 && visit.asksBefore === 0) {
      // An outcome that the journal lacks is that of a try in this execution.
      trail.got(visit, stored?.hasEnded ? stored.place : journal.length);
    }
  }
  return trail;
}

/**
 * Infers a trail from the steps that the code has come to. It is taken to have their outcomes, unless a step that lies
 * ahead began while they were waiting: then they have lost a race. `steps` are in the order of their last entries.
 */
export function trailOfReached(steps: readonly StoredStep[], reached: ReadonlySet<string>): string[] {
  const asked = steps.filter(({ name }) => reached.has(name));
  const ahead = steps.filter(({ name }) => !reached.has(name)).map(({ firstIndex }) => firstIndex);
  const hasLost = ({ firstIndex, lastIndex }: StoredStep): boolean =>
    lastIndex > firstIndex + 1 && ahead.some((index) => index > firstIndex && index < lastIndex);
  return [...asked, ...asked.filter((each) => each.hasEnded && !hasLost(each))].map(({ name }) => name);
}

/**
 * Infers the trail of the earlier executions. A worker doesn't learn of a wait that ends while it opens others. So if the
 * code has not seen the end of a call, only the result of a later step shows that it has handled it.
 */
export function trailOfJournal({ steps }: JournalReader, isSeen: (step: StoredStep) => boolean): string[] {
  let lastResult = -1;
  for (const { hasEnded, hasClosed, lastIndex } of steps.values())
    if (hasEnded && !hasClosed) lastResult = Math.max(lastResult, lastIndex);
  const events = [...steps.values()].flatMap((step) => {
    const { name, firstIndex, lastIndex } = step;
    const isLate = lastIndex > lastResult && step.state !== 'cancelled' && !isSeen(step);
    const indexes = step.hasEnded ? [firstIndex, isLate ? Number.MAX_SAFE_INTEGER : lastIndex] : [firstIndex];
    return indexes.map((index) => ({ name, index, lastIndex }));
  });
  return events.sort((a, b) => a.index - b.index || a.lastIndex - b.lastIndex).map(({ name }) => name);
}
