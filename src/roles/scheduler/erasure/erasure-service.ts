/** Answers the calls of proto/erasure.proto. */
import { ErrorCode, notReady, Retry, TaskdError } from '../../../base/errors.js';
import { formatRunId } from '../../../model/run-id.js';
import { replyWith, type ServerCall } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { inSlices } from '../../../runtime/slices.js';
import { elapse } from '../../../runtime/waiting.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { HistoryWriter } from '../history/history-writer.js';
import { checkAccepted, type QueryService } from '../queries/query-service.js';
import type { Cleaner } from '../shard/cleaner.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { auditedValues } from './audited-values.js';
import type { ErasureRelay } from './erasure-relay.js';
import type { Expirer } from './expirer.js';

type Call = ServerCall<taskd.IEmpty>;

const keptRunsMax = 50_000;
/** The values of `KeptRunsResponse.kept`. */
const Kept = { FORGOTTEN: 0, KEPT: 1, ERASED: 2 } as const;
/** A waiting call checks its condition at growing intervals. */
const pollMsMin = 2;
const pollMsMax = 200;
/** A call fails this long before its deadline, so that the caller learns what it has waited for. */
const answerMs = 500;

interface Parts {
  readonly apps: AppDirectory;
  readonly queries: QueryService;
  readonly relay: ErasureRelay;
  readonly expirer: Expirer;
  readonly cleaner: Cleaner;
  /** Undefined if the history is off. */
  readonly history: Pick<HistoryWriter, 'hasAllEvictedRuns'> | undefined;
}

export class ErasureService {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  awaitErasure(driver: ShardDriver, { appId, atLeast }: taskd.AwaitErasureRequest, call: Call): void {
    const { queries } = this.#parts;
    queries.checkMayView(appId, call.peer);
    queries.whenApplied(driver, atLeast, call, () => {
      checkAccepted(driver, atLeast);
      // A shard with old data keeps its rules until it is acquired. Under them, the record is void, or erases nothing.
      if (driver.core.views.verdict(atLeast) === undefined || driver.core.erasures.lastAt < atLeast) {
        const text = 'the record had no effect, because the shard had no owner yet: repeat the call';
        throw new TaskdError(ErrorCode.NOT_READY, text, { retry: Retry.NEVER });
      }
      replyWith(
        call,
        this.#relayed(driver, atLeast, call).then(() => ({})),
      );
    });
  }

  wipeShard(driver: ShardDriver, { appId }: taskd.WipeShardRequest, call: ServerCall<taskd.IWipeResponse>): void {
    const { apps, queries } = this.#parts;
    call.peer.principal?.demand('manage', apps.nameOf(appId));
    queries.whenApplied(driver, undefined, call, () =>
      replyWith(
        call,
        this.#wipe(driver, call).then(async () => ({
          left: await inSlices(queries.clock, auditedValues(driver.core.audit, appId)),
        })),
      ),
    );
  }

  keptRuns(driver: ShardDriver, { runs }: taskd.KeptRunsRequest, call: ServerCall<taskd.IKeptRunsResponse>): void {
    if (runs.length > keptRunsMax)
      throw new TaskdError(ErrorCode.TOO_LARGE, `ask about at most ${keptRunsMax} runs at a time`);
    this.#parts.queries.whenApplied(driver, undefined, call, () => {
      if (driver.state !== 'active') throw driver.notOwner();
      const { views, nextOffset } = driver.core;
      const kept = Uint8Array.from(runs, (run) => {
        if (run >= nextOffset || views.hasValuesOf(run)) return Kept.KEPT;
        return views.appOf(run) === undefined ? Kept.FORGOTTEN : Kept.ERASED;
      });
      // A run that is on its way to the history is in neither place.
      if (kept.includes(Kept.FORGOTTEN) && this.#parts.history?.hasAllEvictedRuns(driver) === false) {
        throw notReady(`the history lacks ended runs of shard ${driver.shard}: try again`, pollMsMax);
      }
      call.reply({ kept });
    });
  }

  async #wipe(driver: ShardDriver, call: Call): Promise<void> {
    const { expirer, cleaner } = this.#parts;
    const { core, shard } = driver;
    const { erasures } = core;
    let unfinished = [...erasures.unfinished];
    await this.#until(driver, call, () => {
      unfinished = unfinished.filter((run) => erasures.unfinished.has(run));
      if (unfinished.length === 0) return undefined;
      return `the erased run ${formatRunId(shard, unfinished[0]!)} has not ended: stop its worker, or wait`;
    });
    const expiredAt = (await expirer.pass(driver, { isForWipe: true })) ?? -1;
    await this.#until(driver, call, () => (core.nextOffset > expiredAt ? undefined : 'its log is being read'));
    const { lastAt } = erasures;
    await this.#relayed(driver, lastAt, call);
    await this.#until(driver, call, () =>
      erasures.sweptBefore > lastAt ? undefined : cleaner.sweepSoon(driver, lastAt),
    );
  }

  #relayed(driver: ShardDriver, offset: number, call: Call): Promise<void> {
    const { relay } = this.#parts;
    return this.#until(driver, call, () => {
      if (driver.core.erasures.isRelayed(offset)) return undefined;
      relay.check(driver);
      return `the history doesn't have the erasure yet (${relay.problemOf(driver) ?? 'it is being written'})`;
    });
  }

  /** Resolves when `obstacle` returns undefined. Rejects with its text shortly before the call's deadline. */
  async #until(driver: ShardDriver, call: Call, obstacle: () => string | undefined): Promise<void> {
    for (let pollMs = pollMsMin; ; pollMs = Math.min(2 * pollMs, pollMsMax)) {
      const text = obstacle();
      if (text === undefined) return;
      if (driver.state !== 'active') throw driver.notOwner();
      const isLate = call.isCancelled || (pollMs === pollMsMax && call.remainingMs() < answerMs);
      if (isLate) throw notReady(`shard ${driver.shard} isn't done, because ${text}`, pollMsMax);
      await elapse(this.#parts.queries.clock, pollMs);
    }
  }
}
