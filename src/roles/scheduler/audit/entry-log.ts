/**
 * Writes each audit entry to the server's log, on the scheduler that owns its shard. Values are left out, because
 * arguments can contain secrets. A new owner adds what the previous one may have missed: see `repeatUnlogged`.
 */
import type { Logger } from '../../../base/logger.js';
import { entryId, firstShardSource, splitSource } from '../../../model/audit.js';
import { formatRunId } from '../../../model/run-id.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { ShardCore } from '../core/shard-core.js';

type Apps = Pick<AppDirectory, 'nameOf' | 'withId' | 'isCaughtUp' | 'splits'>;

/** `cores` has one core for each shard, in order. */
export function logEntries(logger: Logger, apps: Apps, cores: readonly ShardCore[]): void {
  const log = (source: number, entry: taskd.AuditEntry.$Properties): void => {
    const { author, action, name, run } = entry;
    const [timeMs, appId] = [entry.timeMs ?? 0, entry.appId ?? 0];
    const fields = {
      ...{ id: entryId({ timeMs, source, sequence: entry.sequence! }), timeMs },
      ...{ token: author?.name || undefined, tokenId: author?.tokenId || undefined, via: author?.via || undefined },
      ...{ action, app: apps.nameOf(appId), appId, about: name || undefined },
      run: run == null ? undefined : formatRunId(source - firstShardSource, run),
    };
    logger.info(fields, 'an audit entry');
  };
  cores.forEach((core, shard) => {
    core.audit.onAdded = (entry, isRepeated) => {
      if (!core.isActive && !isRepeated) return;
      log(firstShardSource + shard, entry);
      core.audit.markLogged(entry.sequence!);
    };
  });
  apps.splits.audit.onAdded = (entry) => {
    if (apps.isCaughtUp && cores[apps.withId(entry.appId ?? 0)!.shard]?.isActive) log(splitSource, entry);
  };
}
