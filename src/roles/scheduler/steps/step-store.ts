/**
 * Serves StoreSteps for one shard. A request goes through these stages:
 * 1. The apps of its calls are looked up, and created if necessary. Only the creation takes time.
 * 2. The core checks the steps. Their records join the workers' reports, and go into the driver's next append.
 * 3. When the last record has been replayed, the answer is read from the core's state.
 *
 * So an answer says only what is on disk. Steps that are stored already get the same answer again, without a record.
 * A request may also have the throttles of attempts that can't be reported yet.
 *
 * A caller's labels are added to its child before the step is stored, so replay and other shards see them as the
 * child's own.
 */

import { busy, ErrorCode, invalid, isTaskdError, notReady, type TaskdError } from '../../../base/errors.js';
import { withCallerLabels } from '../../../model/labels.js';
import { beginsWait } from '../../../model/step-kinds.js';
import type { Principal } from '../../../net/rpc/access.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import type { AppDirectory } from '../apps/app-directory.js';
import { checkedSubmit } from '../commands/command-fields.js';
import type { ShardCore } from '../core/shard-core.js';
import type { Refusal } from '../core/tables/journals/step-rules.js';
import type { Pressure } from '../memory/refusals.js';

const { StepKind } = taskd;

type StoreCall = ServerCall<taskd.IStoreStepsResponse>;
/** The apps, and where the children of a request's calls go: see child-shards.ts. */
interface Apps {
  readonly directory: Pick<AppDirectory, 'find' | 'nameOf' | 'resolve'>;
  childShard(run: number, step: taskd.Step): number | null;
}

/** The caller's session. */
interface Worker {
  readonly appId: number;
  readonly libraryRules: number;
}

/** See `MemoryWatch`. */
export interface StepMemory {
  readonly pressure: Pressure | undefined;
  readonly isShort: boolean;
  readonly mustWait: boolean;
  charge(records: readonly NewRecord[]): void;
}

/** The first of a lease's steps that is not written. */
interface Cut {
  readonly index: number;
  readonly refusal: Refusal;
}

const unmeasured: Refusal = {
  code: ErrorCode.BUSY,
  message: 'the server is measuring its memory: send the steps again',
};

/** What the store needs from the shard's driver. */
interface StepStoreDeps {
  notOwner(): TaskdError;
  monotonicMs(): number;
  /** Queues the records for the next append, and plans a turn. */
  append(records: readonly NewRecord[]): void;
  readonly memory?: StepMemory | undefined;
}

/** A request whose records are being written. */
interface Store {
  readonly call: StoreCall;
  readonly appId: number;
  readonly leases: readonly taskd.LeaseSteps[];
  /** For each lease: why one of its steps was not written. */
  readonly refusals: readonly (Refusal | undefined)[];
  readonly throttles: taskd.StoredThrottle.$Properties[];
  /** The tokens of the leases that have steps among the records. */
  readonly tokens: readonly number[];
  /** The offset of the last record, once it is on disk. */
  offset: number;
}

export class StepStore {
  readonly #core: ShardCore;
  readonly #deps: StepStoreDeps;
  /** The requests that are not on disk yet, by their last record. */
  readonly #unwritten = new Map<NewRecord, Store>();
  /** The requests that are on disk, but not replayed yet. */
  #written: Store[] = [];
  /** The `tokens` of all these requests. */
  readonly #tokens = new Set<number>();

  constructor(core: ShardCore, deps: StepStoreDeps) {
    this.#core = core;
    this.#deps = deps;
  }

  store(request: taskd.StoreStepsRequest, worker: Worker, apps: Apps, call: StoreCall): void {
    const missing = missingApps(request.leases as taskd.LeaseSteps[], apps, call.peer.principal);
    if (missing === undefined) {
      this.#write(request, worker, apps, call, undefined);
      return;
    }
    createApps(missing, apps)
      .then((problems) => this.#write(request, worker, apps, call, problems))
      .catch((error: unknown) => call.fail(error));
  }

  /** Call this when an append has succeeded. */
  appended(records: readonly NewRecord[], offsets: readonly number[]): void {
    for (let i = 0; i < records.length && this.#unwritten.size > 0; i++) {
      const store = this.#unwritten.get(records[i]!);
      if (store === undefined) continue;
      this.#unwritten.delete(records[i]!);
      store.offset = offsets[i]!;
      this.#written.push(store);
    }
  }

  /** Answers the requests whose records have been replayed. Call this in each turn. */
  answerReplayed(): void {
    if (this.#written.length === 0) return;
    const written = this.#written;
    this.#written = [];
    for (const store of written) {
      if (store.offset < this.#core.nextOffset) this.#answer(store);
      else this.#written.push(store);
    }
  }

  /** Call this when the process has lost the shard. The workers then send their steps to the next owner. */
  failAll(error: TaskdError): void {
    for (const { call } of [...this.#unwritten.values(), ...this.#written]) call.fail(error);
    this.#unwritten.clear();
    this.#written = [];
    this.#tokens.clear();
  }

  #write(
    request: taskd.StoreStepsRequest,
    { appId, libraryRules }: Worker,
    apps: Apps,
    call: StoreCall,
    problems: ReadonlyMap<string, TaskdError> | undefined,
  ): void {
    const core = this.#core;
    if (!core.isActive) throw this.#deps.notOwner();
    const leases = request.leases as taskd.LeaseSteps[];
    const thrown = request.throttles as taskd.RunThrottle[];
    for (const { token } of [...leases, ...thrown])
      if (token >= core.nextOffset) throw notReady(`the lease ${token} is not known here yet: try again`, 50);
    for (const { token } of leases) {
      // Otherwise each repetition would queue its records again while the disk is low.
      if (this.#tokens.has(token)) throw busy(`earlier steps of the lease ${token} are still being written`, 20);
    }
    const { records, answers: throttles } =
      thrown.length === 0
        ? { records: [] as NewRecord[], answers: [] }
        : core.checkThrottles(appId, thrown, this.#deps.monotonicMs());
    const tokens: number[] = [];
    const refusals = leases.map((lease) => {
      const held = this.#admit(appId, lease);
      const badCall = prepareCalls(before(held, lease), appId, apps, call.peer.principal, problems, core);
      if (badCall?.refusal.code === ErrorCode.STORAGE_FULL && this.#deps.memory?.isShort) core.holdForApp(appId, lease);
      const cut = badCall ?? held;
      const checked = core.checkSteps(appId, before(cut, lease), libraryRules);
      this.#deps.memory?.charge(checked.records);
      if (checked.records.length > 0) tokens.push(lease.token);
      for (const record of checked.records) records.push(record);
      return checked.refusal ?? cut?.refusal;
    });
    const store = { call, appId, leases, refusals, throttles, tokens, offset: -1 };
    if (records.length === 0) {
      this.#answer(store);
      return;
    }
    for (const token of tokens) this.#tokens.add(token);
    this.#unwritten.set(records.at(-1)!, store);
    this.#deps.append(records);
  }

  /** Returns undefined if there is memory for all steps. */
  #admit(appId: number, lease: taskd.LeaseSteps): Cut | undefined {
    const { pressure, mustWait } = this.#deps.memory ?? {};
    const index = this.#core.admitSteps(appId, lease, pressure);
    if (index < lease.steps.length) {
      return { index, refusal: { code: ErrorCode.STORAGE_FULL, message: pressure!.refusal().message } };
    }
    // Single waits are limited by the number of leases.
    if (!mustWait || lease.steps.filter(beginsWait).length < 2) return undefined;
    return { index: lease.steps.findIndex(beginsWait), refusal: unmeasured };
  }

  #answer({ call, appId, leases, refusals, throttles, tokens }: Store): void {
    for (const token of tokens) this.#tokens.delete(token);
    call.reply({ leases: leases.map((lease, i) => this.#core.storedSteps(appId, lease, refusals[i])), throttles });
  }
}

function before(cut: Cut | undefined, lease: taskd.LeaseSteps): taskd.LeaseSteps {
  return cut === undefined ? lease : new taskd.LeaseSteps({ ...lease, steps: lease.steps.slice(0, cut.index) });
}

/** Returns the apps that calls name, that don't exist yet, and that the token may create. Undefined if there are none. */
function missingApps(
  leases: readonly taskd.LeaseSteps[],
  apps: Apps,
  principal: Principal | undefined,
): Set<string> | undefined {
  let missing: Set<string> | undefined;
  for (const { steps } of leases) {
    for (const { kind, app } of steps) {
      if (kind !== StepKind.STEP_KIND_CALL || !app || apps.directory.find(app) !== undefined) continue;
      if (principal?.may('submit', app) !== false) (missing ??= new Set()).add(app);
    }
  }
  return missing;
}

/** Resolves with the errors of the apps that are refused. Rejects if the next try may succeed. */
async function createApps(names: ReadonlySet<string>, apps: Apps): Promise<Map<string, TaskdError>> {
  const problems = new Map<string, TaskdError>();
  for (const name of names) {
    await apps.directory.resolve(name, true).catch((error: unknown) => {
      if (!isTaskdError(error, ErrorCode.INVALID, ErrorCode.QUOTA, ErrorCode.STORAGE_FULL)) throw error;
      problems.set(name, error);
    });
  }
  return problems;
}

/** Checks the children of a lease's calls, and fills in their app, shard, labels and defaults. Stops at the first bad one. */
function prepareCalls(
  { run, steps }: taskd.LeaseSteps,
  ownAppId: number,
  apps: Apps,
  principal: Principal | undefined,
  problems: ReadonlyMap<string, TaskdError> | undefined,
  core: Pick<ShardCore, 'labelsOf'>,
): Cut | undefined {
  for (let index = 0; index < steps.length; index++) {
    const step = steps[index] as taskd.Step;
    if (step.kind !== StepKind.STEP_KIND_CALL) continue;
    try {
      if (step.child?.parent != null) throw invalid("a child can't be an item of a map: omit parent");
      if (step.app === apps.directory.nameOf(ownAppId)) step.app = '';
      if (step.app !== '') principal?.demand('submit', step.app);
      const appId = step.app === '' ? ownAppId : apps.directory.find(step.app)?.appId;
      if (appId === undefined) throw problems?.get(step.app);
      step.child = withCallerLabels({ ...checkedSubmit(step.child ?? {}), appId }, core.labelsOf(run));
      step.childShard = apps.childShard(run, step);
    } catch (error) {
      if (!isTaskdError(error)) throw error;
      const message = `the call ${JSON.stringify(step.name)} is refused: ${error.message}`;
      return { index, refusal: { code: error.code, message } };
    }
  }
  return undefined;
}
