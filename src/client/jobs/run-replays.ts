/** What has become of a dead run since its end. Its own record never changes, so this asks for its replays. */
import { unlessNotFound } from '../../base/errors.js';
import type { Deadline } from '../../link/deadline.js';
import { replayFromHistory } from '../../link/history-search.js';
import { errorCopies, finalStates, type Run, runOf } from '../../model/run.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { getRun } from '../../net/wire/methods.js';
import { RunLookup, type RunSources } from './run-lookup.js';

/** Adds `replayedAs`. If replays have finished the run's undoing, the run gets the error with which they have ended. @internal */
export async function withReplay(sources: RunSources, dead: Run): Promise<Run> {
  const deadline = sources.schedulers.queryDeadline();
  const replay = await replayOf(sources, dead, deadline);
  if (replay === undefined) return dead;
  let last: Run | undefined = dead.replayUndoes ? replay : undefined;
  while (last?.replayUndoes) last = await replayOf(sources, last, deadline);
  const run: { -readonly [K in keyof Run]: Run[K] } = { ...dead, replayedAs: replay.id };
  if (last !== undefined && finalStates.has(last.state) && !last.isUndoIncomplete) {
    delete run.isUndoIncomplete;
    if (!run.isErased) run.error = last.error;
  }
  if (errorCopies.has(dead)) errorCopies.set(run, errorCopies.get(dead)!);
  return run;
}

async function replayOf(sources: RunSources, dead: Run, deadline: Deadline): Promise<Run | undefined> {
  const found = await replayOrRun(sources, dead.id, deadline);
  if (found === undefined) return replayFromHistory(sources.brokers, dead, deadline);
  return found.id === dead.id ? undefined : found;
}

/** Asks the shard for a run's replay, or for the run if it has none. Undefined: only the history can tell. @internal */
export async function replayOrRun(sources: RunSources, id: string, deadline: Deadline): Promise<Run | undefined> {
  const { shard, fields } = new RunLookup(sources, id);
  const answer = await unlessNotFound(
    sources.schedulers.ask(shard, getRun, { ...fields, wantsReplay: true }, deadline),
  );
  return answer && runOf(answer.run as taskd.RunView);
}
