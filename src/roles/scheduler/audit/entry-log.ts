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

export function logShardEntries(logger: Logger, apps: Pick<Apps, 'nameOf'>, shard: number, core: ShardCore): void {
  core.audit.onAdded = (entry, isRepeated) => {
    if (!core.isActive && !isRepeated) return;
    log(logger, apps, firstShardSource + shard, entry);
    core.audit.markLogged(entry.sequence!);
  };
}

/** The owner of an app's home shard logs its splits. */
export function logSplitEntries(logger: Logger, apps: Apps, isOwned: (shard: number) => boolean): void {
  apps.splits.audit.onAdded = (entry) => {
    if (apps.isCaughtUp && isOwned(apps.withId(entry.appId ?? 0)!.shard)) log(logger, apps, splitSource, entry);
  };
}

function log(logger: Logger, apps: Pick<Apps, 'nameOf'>, source: number, entry: taskd.AuditEntry.$Properties): void {
  const { author, action, name, run } = entry;
  const [timeMs, appId] = [entry.timeMs ?? 0, entry.appId ?? 0];
  const fields = {
    ...{ id: entryId({ timeMs, source, sequence: entry.sequence! }), timeMs },
    ...{ token: author?.name || undefined, tokenId: author?.tokenId || undefined, via: author?.via || undefined },
    ...{ action, app: apps.nameOf(appId), appId, about: name || undefined },
    run: run == null ? undefined : formatRunId(source - firstShardSource, run),
  };
  logger.info(fields, 'an audit entry');
}
