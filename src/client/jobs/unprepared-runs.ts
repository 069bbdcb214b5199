/** Finds the runs that a selection by labels or key would miss now, and that a later one would find. */
import { doubledMs } from '../../base/doubling.js';
import { searchedSettings } from '../../model/lack-labels.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { elapse } from '../../runtime/waiting.js';
import type { RunSources } from './run-lookup.js';
import { foundRunOf, searchPages } from './search-pages.js';

/** A connected worker computes labels within this time, unless it has a backlog. */
const waitMsMax = 1_000;
const pollMsMin = 20;
const pollMsMax = 250;
const waitingStates = [taskd.RunState.SCHEDULED, taskd.RunState.READY, taskd.RunState.RETRY_WAIT];

/**
 * Returns the task of each run that meets the filter's other conditions, and still waits for its labels or key. Call it
 * before the search, because a run that gets them during the search may have been passed already.
 * @internal
 */
export async function unpreparedRuns(
  sources: RunSources,
  given: taskd.RunFilter.$Properties,
): Promise<Map<string, string>> {
  const { clock } = sources;
  const tasks = new Map<string, string>();
  const states = waitingStates.filter((state) => given.states?.includes(state) ?? true);
  if (states.length === 0 || given.onlyDeadLetters || searchedSettings(given).length === 0) return tasks;
  const filter = { ...given, states, onlyUnprepared: true };
  const endMs = clock.monotonicMs() + waitMsMax;
  for (let polls = 0; ; polls++) {
    let newestMs = 0;
    tasks.clear();
    for await (const { runs } of searchPages(sources, { filter })) {
      for (const { id, processor, createdMs } of runs.map(foundRunOf)) {
        tasks.set(id, processor);
        newestMs = Math.max(newestMs, createdMs);
      }
    }
    if (tasks.size === 0 || clock.monotonicMs() >= endMs) return tasks;
    // A steady flow of new runs must not prolong the wait.
    filter.untilMs = newestMs + 1;
    await elapse(clock, doubledMs(pollMsMin, pollMsMax, polls));
  }
}
