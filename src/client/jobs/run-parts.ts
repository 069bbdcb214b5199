/** Reads the parts of a run: from its shard, or from the history once the shard has forgotten the run. */

import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { runFromHistory } from '../../link/history-search.js';
import { type Part, partOf, type Run, stateNumber } from '../../model/run.js';
import { parseRunId } from '../../model/run-id.js';
import { attached } from '../../model/values/detached.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { listParts } from '../../net/wire/methods.js';
import { formatOfRun } from './known-classes.js';
import { formatOfId, RunLookup, type RunSources } from './run-lookup.js';
import { checkResultIsWhole } from './run-result.js';
import { foundRunOf, searchPages } from './search-pages.js';

/** Yields the parts from the index `first` on. @internal */
export async function* runParts(
  sources: RunSources,
  id: string,
  first: number,
  stop: AbortSignal,
): AsyncGenerator<Part, void, undefined> {
  const lookup = new RunLookup(sources, id);
  const { shard } = lookup;
  const format = await formatOfId(sources, id);
  for (let from = first; ;) {
    stop.throwIfAborted();
    let page: taskd.ListPartsResponse;
    try {
      page = await sources.schedulers.ask(shard, listParts, { ...lookup.fields, from });
    } catch (error) {
      if (await lookup.triesOtherRange(error)) continue;
      const parent = isTaskdError(error, ErrorCode.NOT_FOUND) ? await runFromHistory(sources.brokers, id) : undefined;
      if (parent === undefined) throw error;
      return yield* pastParts(sources, parent, from, stop);
    }
    for (const view of page.parts as taskd.PartView[]) {
      const result = view.resultArtifact ? await sources.payloads.result(page.app, view.resultArtifact) : view.result;
      yield partOf(shard, view, attached(result, view.trailer), format);
    }
    from += page.parts.length;
    if (from >= page.total) return;
  }
}

async function* pastParts(
  sources: RunSources,
  parent: Run,
  from: number,
  stop: AbortSignal,
): AsyncGenerator<Part, void, undefined> {
  const total = parent.parts?.total ?? 0;
  if (from >= total) return;
  const ids = await latestParts(sources, parent, stop);
  const { shard } = parseRunId(parent.id);
  for (let index = from; index < total; index++) {
    stop.throwIfAborted();
    const id = ids.get(index);
    if (id !== undefined) yield await pastPart(sources, id, index);
    // A cancel ends a run before all its parts are created.
    else if (parent.state === 'CANCELLED')
      yield partOf(shard, new taskd.PartView({ index }), new Uint8Array(0), undefined);
    else throw new TaskdError(ErrorCode.NOT_FOUND, `part ${index} of run ${parent.id} has ended too long ago`);
  }
}

/** Returns the id of each part's latest run, by index. A replayed parent has taken over the parts that had succeeded. */
async function latestParts(sources: RunSources, parent: Run, signal: AbortSignal): Promise<Map<number, string>> {
  const ids = new Map<number, string>();
  for (let id: string | undefined = parent.id; id !== undefined;) {
    const filter = { app: parent.app, parents: [parseRunId(id)] };
    for await (const { runs } of searchPages(sources, { filter, signal })) {
      for (const { id, part } of runs.map(foundRunOf)) if (part && !ids.has(part.index)) ids.set(part.index, id);
    }
    id = ids.size < parent.parts!.total ? (await runFromHistory(sources.brokers, id))?.replayOf : undefined;
  }
  return ids;
}

async function pastPart(sources: RunSources, id: string, index: number): Promise<Part> {
  const found = await sources.payloads.run(await new RunLookup(sources, id).find(sources.schedulers.queryDeadline()));
  if (!found.isErased) checkResultIsWhole(id, found);
  const { shard, run } = parseRunId(id);
  const { state, workerId, result, isErased } = found;
  const error = isErased ? 'the run was erased' : found.error;
  return partOf(
    shard,
    new taskd.PartView({ index, run, state: stateNumber(state), error, workerId }),
    result,
    formatOfRun(sources, found),
  );
}
