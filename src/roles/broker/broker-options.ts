import type { Schedulers } from '../../link/schedulers.js';
import type { Release } from '../../model/releases.js';
import type { StateAdmission } from '../../model/state-growth.js';
import type { Runtime } from '../../runtime/runtime.js';
import type { SpaceOptions } from '../../storage/log/disk-space.js';
import { LogStore } from '../../storage/log/log-store.js';
import type { ArtifactOptions } from './artifacts/artifact-store.js';
import type { Backups } from './backup/backups.js';
import type { QuotaRates } from './client-quota.js';
import type { DelayLevelsOptions } from './delay/delay-levels.js';
import type { GroupLogOptions } from './groups/group-log.js';
import type { HistoryOptions } from './history/history-store.js';

export interface BrokerOptions {
  readonly dataFolder: string;
  /** See `LogStoreOptions`. */
  readonly release?: Release | undefined;
  /** See `LogStoreOptions`. */
  readonly newNeeds?: Release | undefined;
  /** If a client uses a topic that does not exist, create it with one partition. */
  readonly autoCreateTopics: boolean;
  /** Limits on produced bytes per client. Default: no limit. */
  readonly produceQuota?: QuotaRates;
  /** Limits on fetched bytes per client. Default: no limit. */
  readonly fetchQuota?: QuotaRates;
  /** See `LogStoreOptions`. */
  readonly segmentBytes?: number;
  /** See `LogStoreOptions`. */
  readonly space?: SpaceOptions;
  /** See `LogStoreOptions`. */
  readonly tailCacheBytesMax?: number | undefined;
  /** See `LogStoreOptions`. */
  readonly isMemoryShort?: () => boolean;
  /** Default: only the disk limits new runs. */
  readonly stateAdmission?: StateAdmission;
  /** Read rate of the scrub, a background task that checks old segments for bit rot. Absent or 0: no scrub. */
  readonly scrubBytesPerSecond?: number;
  readonly delay?: DelayLevelsOptions;
  readonly groups?: GroupLogOptions;
  readonly history?: HistoryOptions;
  readonly artifacts?: ArtifactOptions;
  /**
   * Used to ask the schedulers which artifacts are in use. If absent, an artifact can be deleted even though a job or a
   * run refers to it.
   */
  readonly schedulers?: Schedulers;
  /**
   * Returns the member id of the scheduler in this process, while that scheduler has room for all shards. It then gets
   * them all. Default: the shards are balanced by their load.
   */
  readonly ownScheduler?: () => string | undefined;
  /** If set, the broker sends backups. It must then run on `backups.runtime`. */
  readonly backups?: Backups;
}

/** Opens the data folder. Also installs a handler that halts the server if records can no longer be stored safely. */
export async function openStore(
  runtime: Runtime,
  options: BrokerOptions,
  clusterId: string | undefined,
): Promise<LogStore> {
  const { dataFolder, segmentBytes, space, tailCacheBytesMax, isMemoryShort } = options;
  const store = await LogStore.open(runtime, dataFolder, {
    release: options.release,
    newNeeds: options.newNeeds,
    ...(clusterId === undefined ? {} : { clusterId }),
    ...(segmentBytes === undefined ? {} : { segmentBytes }),
    ...(space === undefined ? {} : { space }),
    ...(tailCacheBytesMax === undefined ? {} : { tailCacheBytesMax }),
    isMemoryShort,
  });
  options.backups?.removeLeftovers();
  store.onFailed = (error) => {
    runtime.logger.error({ error }, `records can no longer be stored safely, so taskd exits: ${error.message}`);
    runtime.process.halt('failed');
  };
  return store;
}
