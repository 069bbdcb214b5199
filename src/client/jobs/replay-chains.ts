/** A *chain* is a dead letter with its replay, the replay of that one, and so on. Each run has a copy of the values. */
import { unlessNotFound } from '../../base/errors.js';
import type { Deadline } from '../../link/deadline.js';
import { replayFromHistory } from '../../link/history-search.js';
import { historyPageMax } from '../../model/history-limits.js';
import { deadStates, type Run } from '../../model/run.js';
import { parseRunId } from '../../model/run-id.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { searchRuns } from '../../net/wire/methods.js';
import { pageSize } from '../../runtime/paging.js';
import { earlierIds, type Target, targetOf } from './erased-tree.js';
import { RunLookup, type RunSources } from './run-lookup.js';
import { replayOrRun } from './run-replays.js';
import { foundRunOf } from './search-pages.js';

/** Maximum number of runs that are read at the same time. */
const readsMax = 200;

/** Finds the chains of one erasure. @internal */
export class ReplayChains {
  readonly #sources: RunSources;
  readonly #deadline: Deadline;
  /** The dead runs that their shards have last reported as not replayed. */
  readonly #unreplayed = new Set<string>();

  constructor(sources: RunSources, deadline: Deadline) {
    this.#sources = sources;
    this.#deadline = deadline;
  }

  /** Returns the runs, followed by the other runs of their chains that are still kept. No run comes twice. */
  async around(runs: readonly Target[]): Promise<Target[]> {
    const found = new Map(runs.map((run) => [run.id, run]));
    const asked = new Set(found.keys());
    const add = (run: Run | undefined): void => {
      if (run !== undefined && asked.add(run.id) && !found.has(run.id)) found.set(run.id, targetOf(run));
    };
    const visit = async (run: Target): Promise<void> => {
      for (const id of earlierIds(run)) if (!asked.has(id) && asked.add(id)) add(await this.#get(id));
      // The state of an expired run is unknown, and it counts as erased.
      if (run.duplicateOf === undefined && (deadStates.includes(run.state) || run.isErased))
        add(await this.replayOf(run));
    };
    const size = pageSize(this.#sources.schedulers, readsMax);
    const pending = found.values();
    for (let visited = 0; visited < found.size;) {
      const page = Array.from({ length: Math.min(size, found.size - visited) }, () => pending.next().value!);
      visited += page.length;
      await Promise.all(page.map(visit));
    }
    return [...found.values()];
  }

  /** The run's replay, if that is kept. The run itself may have expired. */
  async replayOf(run: Pick<Target, 'id'> & Partial<Target>): Promise<Run | undefined> {
    const { id } = run;
    this.#deadline.renew();
    this.#unreplayed.delete(id);
    const known = await replayOrRun(this.#sources, id, this.#deadline);
    if (known?.id === id) return void this.#unreplayed.add(id);
    const replay = known ?? (await replayFromHistory(this.#sources.brokers, run, this.#deadline));
    return replay ?? (run.isErased ? this.#searchShard(id) : undefined);
  }

  /** True if a dead letter may have been replayed since `around` has seen it. */
  async haveGrown(): Promise<boolean> {
    for (const id of this.#unreplayed) {
      this.#unreplayed.delete(id);
      this.#deadline.renew();
      if ((await replayOrRun(this.#sources, id, this.#deadline))?.id !== id) return true;
    }
    return false;
  }

  /** A shard drops the link from an erased run to its replay, and the history gets the replay only after its end. */
  async #searchShard(id: string): Promise<Run | undefined> {
    const dead = await this.#get(id);
    if (dead === undefined || !deadStates.includes(dead.state)) return undefined;
    const { app, job, processor, createdMs: sinceMs } = dead;
    const filter = { app, sinceMs, ...(job ? { job } : { processor }) };
    const { shard } = parseRunId(id);
    let before: taskd.RunPosition.$Properties | null = null;
    do {
      this.#deadline.renew();
      const request = { shard, filter, before, countMax: historyPageMax };
      const page: taskd.SearchRunsResponse = await this.#sources.schedulers.ask(
        shard,
        searchRuns,
        request,
        this.#deadline,
      );
      const replay = (page.runs as taskd.FoundRun[]).map(foundRunOf).find(({ replayOf }) => replayOf === id);
      if (replay !== undefined) return replay;
      before = page.next ?? null;
    } while (before !== null);
    return undefined;
  }

  #get(id: string): Promise<Run | undefined> {
    this.#deadline.renew();
    return unlessNotFound(new RunLookup(this.#sources, id).find(this.#deadline));
  }
}
