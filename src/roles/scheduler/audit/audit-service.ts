/** Answers searches in the audit trails of all shards. */
import { notReady } from '../../../base/errors.js';
import { type AuditPosition, auditPageMax, firstShardSource, newestFirst, splitSource } from '../../../model/audit.js';
import { parseRunId } from '../../../model/run-id.js';
import type { Peer, ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { type Paging, pageSize } from '../../../runtime/paging.js';
import type { AppDirectory } from '../apps/app-directory.js';
import { type AuditTrail, bytesOf, type KeptEntry } from '../core/tables/log/audit-trail.js';
import type { QueryService } from '../queries/query-service.js';
import { checkMayViewApp, mayViewApp } from '../rights.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { gapsIn, hasGap } from './gaps.js';

/** A page ends early at this size. */
const pageBytesMax = 512 * 1024;
/** A split app is deleted and erased in each of its shards, and each has a copy of its limits. */
const inEachShard = ['app.delete', 'app.erase', 'limits.change'];

interface Found extends AuditPosition {
  readonly app: string;
  readonly entry: KeptEntry;
}

export class AuditService {
  readonly #apps: AppDirectory;
  readonly #drivers: readonly ShardDriver[];
  readonly #queries: QueryService;
  readonly #pageMax: number;

  constructor(apps: AppDirectory, drivers: readonly ShardDriver[], queries: QueryService, paging: Paging = {}) {
    this.#pageMax = pageSize(paging, auditPageMax);
    this.#queries = queries;
    this.#apps = apps;
    this.#drivers = drivers;
  }

  read(request: taskd.ReadAuditRequest, call: ServerCall<taskd.IReadAuditResponse>): void {
    if (request.app !== '') checkMayViewApp(request.app, call.peer);
    const answer = (): void => call.reply(this.#page(request, call.peer));
    const home = this.#drivers[this.#apps.find(request.app)?.shard ?? -1];
    if (home === undefined) answer();
    else this.#queries.whenApplied(home, undefined, call, answer);
  }

  #page(request: taskd.ReadAuditRequest, peer: Peer): taskd.IReadAuditResponse {
    const count = Math.min(request.countMax || auditPageMax, this.#pageMax);
    const drivers = this.#driversFor(request);
    const found = this.#search(request, drivers, peer, count + 1);
    let bytes = 0;
    const page = found.slice(0, count).filter(({ entry }) => (bytes += entry.encoded.length) <= pageBytesMax);
    return {
      entries: page.map(({ source, app, entry }) => ({ source, app, entry: taskd.AuditEntry.decode(bytesOf(entry)) })),
      more: page.length < found.length,
      hasTokens: peer.principal?.isServer === true,
      gaps: gapsIn(drivers),
    };
  }

  /** Returns the newest `count` entries that match. */
  #search(request: taskd.ReadAuditRequest, drivers: readonly ShardDriver[], peer: Peer, count: number): Found[] {
    const { name, sinceMs } = request;
    const before = request.before as AuditPosition | null | undefined;
    const prefix = request.kind && `${request.kind}.`;
    const who = request.who.toLowerCase();
    const run = request.run === '' ? undefined : parseRunId(request.run);
    let found: Found[] = [];
    let oldestMs = sinceMs;
    const trails = drivers.map(({ shard, core }): [number, AuditTrail] => [firstShardSource + shard, core.audit]);
    trails.push([splitSource, this.#apps.splits.audit]);
    for (const [source, trail] of trails) {
      const shard = source - firstShardSource;
      if (run !== undefined && run.shard !== shard) continue;
      for (const { appId, entries } of trail.series()) {
        const app = this.#apps.withId(appId);
        if (app === undefined || (request.app !== '' && app.name !== request.app)) continue;
        if (!mayViewApp(app.name, peer) || !entries[0]!.who.toLowerCase().includes(who)) continue;
        for (let i = entries.length - 1; i >= 0; i--) {
          const entry = entries[i]!;
          const { timeMs, sequence, action } = entry;
          if (timeMs < oldestMs || !action.startsWith(prefix) || (name !== '' && entry.name !== name)) continue;
          if (run !== undefined && entry.run !== run.run) continue;
          if (inEachShard.includes(action) && shard !== app.shard) continue;
          const candidate = { timeMs, source, sequence, app: app.name, entry };
          if (before != null && newestFirst(before, candidate) >= 0) continue;
          if (found.push(candidate) < 4 * count) continue;
          found = found.sort(newestFirst).slice(0, count);
          oldestMs = found.at(-1)!.timeMs;
        }
      }
    }
    return found.sort(newestFirst).slice(0, count);
  }

  /** The shards that can have matching entries. Throws NOT_READY if one is still being read. */
  #driversFor({ app: name, run, kind }: taskd.ReadAuditRequest): ShardDriver[] {
    if (kind === 'token') return [];
    this.#apps.assertReady();
    const app = this.#apps.find(name);
    const shards = app === undefined ? [] : [app.shard, ...this.#apps.extraShards(app.appId)];
    const drivers = this.#drivers
      .filter(({ shard }) => name === '' || shards.includes(shard))
      .filter(({ shard }) => run === '' || shard === parseRunId(run).shard);
    for (const { shard, isFollowing, isReadOnly } of drivers.filter((driver) => !hasGap(driver))) {
      if (!isFollowing && !isReadOnly) throw notReady(`the scheduler is still reading shard ${shard}: try again`, 100);
    }
    return drivers;
  }
}
