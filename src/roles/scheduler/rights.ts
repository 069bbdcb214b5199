/**
 * What an access token allows in an app. A peer without a principal needs no token, and may do everything. The checks
 * throw FORBIDDEN.
 */

import { ErrorCode, notReady, TaskdError } from '../../base/errors.js';
import { replayRulesMailbox } from '../../model/replay-rules.js';
import type { Principal, Verb } from '../../net/rpc/access.js';
import type { Peer } from '../../net/rpc/service.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { BatchClass, batchClass, headerBytes, readBatch } from '../../storage/batch/header.js';
import { RecordError, readRecords, type StoredRecord } from '../../storage/batch/record.js';
import type { AppDirectory } from './apps/app-directory.js';
import { needsAuthor } from './audit/authors.js';
import { noBytes, tryDecode } from './core/formats/hot-records.js';
import { permittedRecordRow } from './core/replay/records/record-types.js';
import type { ShardCore } from './core/shard-core.js';

const { RecordType } = taskd;

/** The rights that change something in an app. */
const appVerbs = ['submit', 'manage', 'work'] as const;

export function mayViewApp(app: string, { principal }: Peer): boolean {
  return principal?.maySee(app) !== false;
}

/** True if the token may see how consumer groups fare in this topic. */
export function mayViewTopic(topic: string, { principal }: Peer): boolean {
  return principal === undefined || principal.rights.includes('view') || principal.may('consume', topic);
}

export function checkMayViewApp(app: string, { principal }: Peer): void {
  principal?.demandSight(app);
}

export function checkMayWork(app: string, { principal }: Peer): void {
  principal?.demand('work', app);
}

/** A caller that looks an app up can say what it wants to do there. Otherwise it must be allowed to view the app. */
export function checkMayResolve({ app, verb }: taskd.ResolveAppRequest, peer: Peer): void {
  const known = appVerbs.find((each) => each === verb);
  if (known === undefined) checkMayViewApp(app, peer);
  else peer.principal?.demand(known, app);
}

/** A token that may only look can't create an app. */
export function mayCreateApp(app: string, { principal }: Peer): boolean {
  return principal === undefined || principal.may('submit', app) || principal.may('work', app);
}

/**
 * Checks the records that one request wants to store in a shard's log. Caches each permission that it has confirmed for
 * an app, because most records of a request are about the same app.
 */
export class CommandCheck {
  readonly #principal: Principal;
  readonly #apps: Pick<AppDirectory, 'nameOf' | 'isUnread'>;
  readonly #core: ShardCore;
  readonly #allowed: Set<string> = new Set<string>();

  constructor(principal: Principal, apps: Pick<AppDirectory, 'nameOf' | 'isUnread'>, core: ShardCore) {
    this.#principal = principal;
    this.#apps = apps;
    this.#core = core;
  }

  /**
   * Throws FORBIDDEN if the token lacks the right for some record, and MALFORMED if one is unreadable. Returns true if
   * a record needs an author.
   */
  batches(payload: Uint8Array): boolean {
    let isAuthored = false;
    for (let at = 0; at < payload.length;) {
      const header = readBatch(payload, at);
      if (typeof header === 'string') throw malformed(`a batch can't be read: ${header}`);
      const writer = batchClass(header);
      const body = payload.subarray(at + headerBytes, at + header.length);
      try {
        readRecords(body, 0, header.recordCount, (record) => {
          this.record(record, writer);
          isAuthored ||= needsAuthor(record);
        });
      } catch (error) {
        if (error instanceof RecordError) throw malformed(error.message);
        throw error;
      }
      at += header.length;
    }
    this.#demandAnyApp();
    return isAuthored;
  }

  record({ type, value = noBytes }: Pick<StoredRecord, 'type' | 'value'>, writer: BatchClass): void {
    if (writer === BatchClass.WORKER && type === RecordType.WORKER_ALIVE) {
      for (const appId of this.#core.views.appsRenewedBy(value)) this.#demand('work', appId);
      return;
    }
    const row = writer === BatchClass.OWNER ? undefined : permittedRecordRow(type, writer);
    if (row?.right === undefined)
      throw this.#principal.forbidden(`a record of type ${type} and class ${writer}`, 'node');
    // Decode the whole record, because Protobuf allows a field to appear twice and uses the last value. Otherwise a client
    // could send an allowed id followed by a forbidden one, and replay would use the forbidden id.
    const about = tryDecode(row.codec, value);
    if (about === undefined) throw malformed(`a record of type ${type} can't be decoded`);
    // A shard with old data keeps its rules until it is acquired. They would ignore the app, and give the signal to `run`.
    if (type === RecordType.RUN_SIGNAL && about.appId != null && this.#core.rules < replayRulesMailbox)
      throw notReady('the shard has no owner yet: try again', 1_000);
    const appId = about.appId ?? this.#appOf(about.run ?? 0);
    if (appId === undefined) this.#demandAnyApp(row.right);
    else this.#demand(row.right, appId);
  }

  /** Records that concern no app have no effect. They still take space, so a token that may only read can't store them. */
  #demandAnyApp(verb: Verb = 'submit'): void {
    if (!this.#principal.hasRole('submitter')) throw this.#principal.forbidden('storing commands', `${verb}:APP`);
  }

  #demand(verb: Verb, appId: number): void {
    const key = `${verb} ${appId}`;
    if (this.#allowed.has(key)) return;
    if (this.#apps.isUnread(appId)) throw notReady(`app ${appId} is not known here yet: try again`, 50);
    this.#principal.demand(verb, this.#apps.nameOf(appId));
    this.#allowed.add(key);
  }

  /** Returns the app of a run or of its replay, or undefined if the run no longer exists. A record about such a run has no effect. */
  #appOf(run: number): number | undefined {
    if (run < this.#core.nextOffset) return this.#core.views.journal(run, 0, 0)?.appId;
    throw notReady(`run ${run} is not known here yet: try again`, 50);
  }
}

function malformed(message: string): TaskdError {
  return new TaskdError(ErrorCode.MALFORMED, message);
}
