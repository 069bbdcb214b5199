import { ErrorCode, notReady, TaskdError } from '../../../base/errors.js';
import { formatRunId } from '../../../model/run-id.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { DispatchEffect } from '../core/owner/decisions/effects.js';
import type { JobDirectory, Upstream } from '../core/owner/jobs/dependencies.js';
import { runOutcome } from '../queries/run-view.js';
import type { InputReader } from '../sessions/dispatch-sender.js';
import type { ShardDriver } from './shard-driver.js';

/** Gives each shard of a scheduler access to the jobs of the other shards. See core/owner/jobs/dependencies.ts. */
export class ClusterJobs implements JobDirectory, InputReader {
  readonly #apps: AppDirectory;
  readonly #drivers: () => readonly ShardDriver[];

  constructor(apps: AppDirectory, drivers: () => readonly ShardDriver[]) {
    this.#apps = apps;
    this.#drivers = drivers;
  }

  nameOf(appId: number): string {
    return this.#apps.nameOf(appId);
  }

  find(app: string, name: string): Upstream | 'unknown' | undefined {
    const bound = this.#apps.find(app);
    if (bound === undefined) return this.#apps.isCaughtUp ? undefined : 'unknown';
    const { core, state, isDamaged } = this.#drivers()[bound.shard]!;
    if (state === 'reading' && !isDamaged) return 'unknown';
    const job = core.views.upstream(bound.appId, name);
    return job && { shard: bound.shard, app, job, views: core.views };
  }

  /**
   * For each job in the given shard that has succeeded since the last call, wakes the job's downstream jobs in all
   * shards. A job's downstream jobs are those that list it in `after`.
   */
  passSuccesses({ core, state }: ShardDriver): void {
    if (state === 'reading' || !this.#apps.isCaughtUp) return;
    const names = core.takeSuccesses();
    if (names.length === 0) return;
    for (const driver of this.#drivers()) {
      let isWoken = false;
      for (const name of names) if (driver.core.wakeAfter(name)) isWoken = true;
      if (isWoken) driver.planEffects();
    }
  }

  /** True if the run of an input of the app `appId` is erased. After a sweep, its record is missing instead. */
  isErased({ of, shard, run }: taskd.Input.$Properties, appId: number): boolean {
    const upstream = of?.app ? this.#apps.find(of.app)?.appId : appId;
    return upstream !== undefined && this.#drivers()[shard ?? 0]?.core.erasures.covers(upstream, run ?? 0) === true;
  }

  async withResults(links: DispatchEffect['links'], appId: number): Promise<DispatchEffect['links']> {
    if (!links?.inputs?.length) return links;
    const inputs = links.inputs.map(async (input) => {
      const driver = this.#drivers()[input.shard ?? 0];
      // Only that shard knows whether the run is erased.
      if (driver?.isLoading) throw notReady(`shard ${driver.shard} is loading`, 100);
      const record = await driver?.records.undamagedAt(input.cause ?? 0);
      if (record === undefined || this.isErased(input, appId)) {
        const id = formatRunId(input.shard ?? 0, input.run ?? 0);
        const text = `run ${id} of the job ${input.of?.job} was erased or has expired: run that job again`;
        throw new TaskdError(ErrorCode.NOT_FOUND, text);
      }
      const { result, resultArtifact } = runOutcome(succeeded, record);
      return { ...input, result: resultArtifact ? null : result };
    });
    return { ...links, inputs: await Promise.all(inputs) };
  }
}

const succeeded = { state: taskd.RunState.SUCCEEDED, attempt: 1 };
