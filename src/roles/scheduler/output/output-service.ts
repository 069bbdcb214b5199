/**
 * Stores and reads the output of runs. A store goes through these stages:
 * 1. The core plans a part and a `RunOutput` for each lease.
 * 2. The parts are appended to taskd.run-logs.
 * 3. When they are on disk, the `RunOutput` records are appended to the shard's log.
 * 4. When those have been replayed, the answer is read from the core's state.
 *
 * A failure between these stages leaves a part that nothing counts, and the worker sends its values again.
 *
 * A reader waits on the shard's state, and not on the log, so many may wait. Those that keep up get their values from
 * the parts in memory, but only from those that replay has counted. A former owner's part can reach the log behind later
 * values, so a reader that went on from its offset would miss them.
 */
import { busy, ErrorCode, invalid, notReady, TaskdError } from '../../../base/errors.js';
import { type MemoryLimited, poolBytes } from '../../../base/pool-sizes.js';
import type { OutputLease } from '../../../model/output-ledger.js';
import { childCount, emptyOutline, type OutputChild, type OutputOutline } from '../../../model/output-outline.js';
import { isFinal } from '../../../model/run.js';
import { formatRunId } from '../../../model/run-id.js';
import { outputKeptMax } from '../../../model/run-output.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { RunSnapshot } from '../core/queries/snapshots.js';
import { type OutputPlan, outputCount } from '../core/tables/relations/run-outputs.js';
import { keyOf, type RunLogs } from '../history/run-logs.js';
import { SharedRoom } from '../history/shared-room.js';
import { forgetOnCancel, type QueryService, waiterOf } from '../queries/query-service.js';
import { checkMayWork } from '../rights.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { childrenFrom, childrenThat, childrenWith } from './output-children.js';
import { firstIndexOf, OutputPage } from './output-page.js';

const { OUTPUT_START_INDEX } = taskd.OutputStart;

/** Counted for each of the latest parts that stay in memory, besides its size. */
const recentOverhead = 256;
/** Maximum number of readers that search the log at the same time. */
const searchesMax = 64;

type StoreCall = ServerCall<taskd.IStoreOutputResponse>;
type ReadCall = ServerCall<taskd.IReadOutputResponse>;
type Answer = taskd.ReadOutputResponse.$Properties;

interface ReadRun {
  readonly outputOutline?: OutputOutline | undefined;
  readonly outputLeases?: readonly OutputLease[] | undefined;
  readonly isErased?: boolean;
  readonly hasEnded: boolean;
  readonly createdMs: number;
  readonly endedMs: number;
}

interface RecentPart {
  readonly bytes: Uint8Array;
  readonly offset: number;
  isCounted: boolean;
}

export class OutputService {
  readonly #logs: RunLogs;
  readonly #apps: AppDirectory;
  readonly #queries: QueryService;
  /** The runs whose values are being appended. Otherwise each repetition would queue them again while a disk is full. */
  readonly #storing = new Set<string>();
  /** For the values that are being appended. */
  readonly #room: SharedRoom;
  /** The latest parts, oldest first, by run and index of their first value. */
  readonly #recent = new Map<string, RecentPart>();
  #recentBytes = 0;
  #searches = 0;
  readonly #server: MemoryLimited;

  constructor(logs: RunLogs, apps: AppDirectory, queries: QueryService, server: MemoryLimited) {
    this.#server = server;
    this.#room = new SharedRoom(poolBytes(server, 'output'));
    this.#logs = logs;
    this.#apps = apps;
    this.#queries = queries;
  }

  store(driver: ShardDriver, request: taskd.StoreOutputRequest, call: StoreCall): void {
    const { core, shard } = driver;
    if (!core.isActive) throw driver.notOwner();
    const leases = request.leases as taskd.LeaseOutput[];
    // A worker serves one app.
    const ownAppId =
      leases.reduce<number | undefined>((found, { run }) => found ?? core.views.appOf(run), undefined) ?? 0;
    if (!this.#room.admits(ownAppId, 0)) throw busy('too much output is being stored', 200);
    const ids = new Set<string>();
    const plans = leases.map((lease): OutputPlan => {
      if (lease.token >= core.nextOffset) throw notReady(`the lease ${lease.token} is not known here yet`, 50);
      const appId = core.views.appOf(lease.run);
      if (appId !== undefined) checkMayWork(this.#apps.nameOf(appId), call.peer);
      const id = formatRunId(shard, lease.run);
      const plan = core.outputs.plan(lease);
      if (plan.record === undefined) return plan;
      if (this.#storing.has(id) || ids.has(id)) return {};
      ids.add(id);
      return plan;
    });
    const answer = (): void => {
      for (const { record } of plans) if (record !== undefined) this.#confirm(driver, record.run, record.index);
      call.reply({ leases: leases.map((lease, i) => core.outputs.answer(lease, plans[i]!)) });
    };
    if (ids.size === 0) {
      answer();
      return;
    }
    for (const id of ids) this.#storing.add(id);
    this.#append(driver, ownAppId, plans)
      .finally(() => {
        for (const id of ids) this.#storing.delete(id);
      })
      .then((offset) => this.#queries.whenApplied(driver, offset, call, answer))
      .catch((error: unknown) => call.fail(error));
  }

  /** Resolves with the offset of the last `RunOutput`. Encodes the parts at once: they point into a receive buffer. */
  async #append(driver: ShardDriver, appId: number, plans: readonly OutputPlan[]): Promise<number> {
    const parts = plans.flatMap(({ part, record }) => {
      if (part === undefined) return [];
      return { record: record!, run: record!.run, index: part.output!.index!, value: encoded(part) };
    });
    const bytes = parts.reduce((sum, { value }) => sum + value.length, 0);
    const offsets = await this.#room.during(appId, bytes, this.#logs.append(driver, parts));
    for (const [i, { record, run, index, value }] of parts.entries()) {
      record.offset = offsets[i]!;
      this.#remember(recentKey(driver.shard, run, index), value, record.offset);
    }
    const records = plans.flatMap(({ record }) =>
      record === undefined ? [] : { type: taskd.RecordType.RUN_OUTPUT, value: taskd.RunOutput.encode(record).finish() },
    );
    return (await driver.log.append(records, BatchClass.OWNER)).at(-1)!;
  }

  #remember(key: string, bytes: Uint8Array, offset: number): void {
    this.#forget(key);
    this.#recent.set(key, { bytes, offset, isCounted: false });
    this.#recentBytes += bytes.length + recentOverhead;
    for (const oldest of this.#recent.keys()) {
      if (this.#recentBytes <= poolBytes(this.#server, 'recentOutput')) break;
      this.#forget(oldest);
    }
  }

  /**
   * Marks and returns the part that begins at `index`, if it is in memory and replay has counted it. The core knows that
   * only of a run's last part. So a store calls this before its answer, and so does a reader, which replay may wake earlier.
   */
  #confirm({ shard, core }: ShardDriver, run: number, index: number): RecentPart | undefined {
    const part = this.#recent.get(recentKey(shard, run, index));
    if (part === undefined) return undefined;
    part.isCounted ||= part.offset === core.outputs.lastPartAt(run);
    return part.isCounted ? part : undefined;
  }

  #forget(key: string): void {
    const part = this.#recent.get(key);
    if (this.#recent.delete(key)) this.#recentBytes -= part!.bytes.length + recentOverhead;
  }

  read(driver: ShardDriver, request: taskd.ReadOutputRequest, call: ReadCall): void {
    const look = (): void => {
      const run = driver.core.views.run(request.run);
      if (run !== undefined) this.#queries.checkMayView(run.appId, call.peer);
      if (run !== undefined && request.wait && lacksValues(run, request)) {
        forgetOnCancel(call, driver.waiters.awaitChanged(request.run, waiterOf(call, look)));
        driver.core.watchJournal(request.run);
        driver.planEffects();
        return;
      }
      const found: Promise<ReadRun> =
        run === undefined
          ? this.#logs.pastRun(driver.shard, request.run, call.peer).then((past) => ({ ...past, hasEnded: true }))
          : Promise.resolve({ ...run, hasEnded: isFinal(run.state) });
      found
        .then((each) => this.#answer(driver, each, request, call))
        .then((page) => call.reply(page))
        .catch((error: unknown) => call.fail(error));
    };
    this.#queries.whenApplied(driver, request.run, call, look);
  }

  async #answer(
    driver: ShardDriver,
    found: ReadRun,
    request: taskd.ReadOutputRequest,
    call: ReadCall,
  ): Promise<Answer> {
    const { outputLeases = [], outputOutline: outline = emptyOutline(), isErased, hasEnded } = found;
    const { run, start, skipsExpired, knownChildren } = request;
    const id = formatRunId(driver.shard, run);
    if (isErased) throw new TaskdError(ErrorCode.NOT_FOUND, `run ${id} was erased, with its output`);
    const count = outputCount(outputLeases);
    const totals = { count, hasEnded, childCount: childCount(outline) };
    if (start !== OUTPUT_START_INDEX) return { ...totals, ...(await this.#start(driver, count, outline, request)) };
    if (knownChildren.length > 0) return { ...totals, children: childrenWith(id, outline, knownChildren) };
    const child = Math.max(request.child ?? 0, skipsExpired ? outline.firstChild : 0);
    const listed = request.child == null ? undefined : { child, children: childrenFrom(id, outline, child) };
    const index = Math.max(request.index, firstIndexOf(outputLeases));
    if (index > count)
      throw invalid(`the cursor is after value ${index}, but run ${id} has ${count}: begin without it`);
    if (index > request.index && !skipsExpired) throw droppedAtRestart(id);
    if (index === count) return { ...totals, ...listed, index, offset: request.offset };
    const page = new OutputPage(outputLeases, index, request.offset, driver, skipsExpired);
    await this.#fill(driver, run, found, page, call);
    const { values, offset } = page;
    return { ...totals, ...listed, values, offset, index: page.index - values.length };
  }

  /** The position where a reader begins that doesn't want the whole output. */
  async #start(
    driver: ShardDriver,
    count: number,
    outline: OutputOutline,
    { run, start, child }: taskd.ReadOutputRequest,
  ): Promise<Answer> {
    const { core } = driver;
    const isLatest = start === taskd.OutputStart.OUTPUT_START_LATEST;
    const isUnfinished = ({ run, call }: OutputChild): boolean =>
      call == null ? !isFinal(core.views.stateOf(run) || taskd.RunState.SUCCEEDED) : core.calls.open.has(call);
    const children = isLatest && child != null ? childrenThat(outline, isUnfinished) : [];
    const position = isLatest
      ? { index: count, child: childCount(outline), children }
      : { index: outline.restartIndex, child: outline.restartChild };
    const sinceMs = isLatest ? Number.MAX_SAFE_INTEGER : outline.restartMs;
    return { ...position, linesOffset: await this.#logs.offsetAt(driver, run, sinceMs) };
  }

  async #fill(driver: ShardDriver, run: number, found: ReadRun, page: OutputPage, call: ReadCall): Promise<void> {
    const { shard } = driver;
    for (let before = -1; page.index > before && !page.isFull;) {
      before = page.index;
      const recent = this.#confirm(driver, run, before);
      if (recent !== undefined) page.add(recent.bytes, recent.offset);
    }
    if (page.values.length === 0) {
      const log = await this.#logs.outputOf(driver, run, found.createdMs, found.hasEnded ? found.endedMs : undefined);
      if (this.#searches >= searchesMax) throw busy(`the output of ${searchesMax} runs is already being searched`, 50);
      this.#searches++;
      await page.search(log, keyOf(shard, run), (callback) => call.onCancel(callback)).finally(() => this.#searches--);
    }
  }
}

/** True if the run has neither the value nor the child that the request asks for, but may get them next. */
export function lacksValues(run: RunSnapshot, { index, child }: taskd.ReadOutputRequest): boolean {
  if (isFinal(run.state) || index !== outputCount(run.outputLeases)) return false;
  return child == null || child === childCount(run.outputOutline);
}

function droppedAtRestart(id: string): TaskdError {
  const cause = `a restart keeps the output of the latest ${outputKeptMax} attempts, resumptions and discards`;
  const message = `output of run ${id} is no longer stored, because ${cause}: watch without a cursor`;
  return new TaskdError(ErrorCode.OFFSET_OUT_OF_RANGE, message);
}

const recentKey = (shard: number, run: number, index: number): string => `${shard}:${run}:${index}`;

/** Copies the encoder's result, which may be a view of a pool that it would keep in memory. */
const encoded = (part: taskd.RunLogPart.$Properties): Uint8Array =>
  new Uint8Array(taskd.RunLogPart.encode(part).finish());
