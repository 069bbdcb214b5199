/**
 * Stores commands for clients that don't write to the log themselves. A command is a client's change to a job or run,
 * such as a submit or a cancel. `append` accepts whole batches of records, and `command` accepts a single command. Both
 * check the client's permissions, then store the records with the client as their author.
 */

import { digestOf } from '../../../base/digest.js';
import { ErrorCode, invalid, TaskdError } from '../../../base/errors.js';
import type { Reason } from '../../../base/reason.js';
import { formatRunId, parseRunId } from '../../../model/run-id.js';
import type { TypedRecord } from '../../../model/state-growth.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import type { AppDirectory } from '../apps/app-directory.js';
import { headersOf, isTypedSubmit, withAuthor } from '../audit/authors.js';
import { isAuditedCommand } from '../core/replay/records/record-types.js';
import type { MemoryWatch } from '../memory/memory-watch.js';
import { assertRoom } from '../memory/refusals.js';
import { checkAccepted, type QueryService, refusalOf } from '../queries/query-service.js';
import { CommandCheck } from '../rights.js';
import type { ProduceCall, SchedulerDeps } from '../scheduler-deps.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { checkedJobRun, checkedPut, checkedSignal, checkedStart, checkedSubmit, dialectFor } from './command-fields.js';
import { InnerCall } from './inner-call.js';

const { RecordType, RunState } = taskd;
const requestIdLengthMax = 64;

type CommandCall = ServerCall<taskd.ICommandResponse>;

/** A command, encoded as a record for its shard. If the command changes a job, `job` is that job's name. */
interface Prepared {
  readonly shard: number;
  readonly record: NewRecord;
  readonly appId: number;
  readonly job?: string;
}

export class CommandService {
  readonly #deps: SchedulerDeps;
  readonly #jobsTopicId: number;
  readonly #apps: AppDirectory;
  readonly #queries: QueryService;
  readonly #memory: MemoryWatch | undefined;

  constructor(
    deps: SchedulerDeps,
    jobsTopicId: number,
    apps: AppDirectory,
    queries: QueryService,
    memory?: MemoryWatch,
  ) {
    this.#memory = memory;
    this.#deps = deps;
    this.#jobsTopicId = jobsTopicId;
    this.#apps = apps;
    this.#queries = queries;
  }

  append(driver: ShardDriver, { batchClass, startId }: taskd.AppendRequest, call: ProduceCall): void {
    const { principal } = call.peer;
    if (!driver.isFollowing && !driver.isReadOnly) throw driver.notOwner();
    if (principal !== undefined) {
      const isAuthored = new CommandCheck(principal, this.#apps, driver.core).batches(call.payload);
      if (isAuthored || isTypedSubmit(call.peer, call.payload)) {
        call = new InnerCall(call, call.reply.bind(call), withAuthor(call.payload, call.peer));
      }
    }
    this.#deps.produce({ topicId: this.#jobsTopicId, partition: driver.shard, batchClass, startId }, call);
  }

  checkRoom(driver: ShardDriver, records: readonly TypedRecord[]): void {
    assertRoom(this.#memory?.pressure, records, driver.core.memory);
  }

  command(request: taskd.CommandRequest, call: CommandCall, driverOf: (shard: number) => ShardDriver): void {
    this.#command(request, call, driverOf).catch((error: unknown) => call.fail(error));
  }

  async #command(
    request: taskd.CommandRequest,
    call: CommandCall,
    driverOf: (shard: number) => ShardDriver,
  ): Promise<void> {
    const { requestId } = request;
    const { shard, record, appId, job } = await this.#prepare(request, call, driverOf);
    const driver = driverOf(shard);
    if (driver.state !== 'active') throw driver.notOwner();
    const { principal } = call.peer;
    if (principal !== undefined) {
      new CommandCheck(principal, this.#apps, driver.core).record(
        { type: record.type ?? 0, value: record.value },
        BatchClass.CLIENT,
      );
    }
    checkRequestId(requestId);
    // This append may pass no broker's admission.
    this.checkRoom(driver, [record]);
    const key = requestId === '' ? '' : commandKey(record, requestId);
    const authored = isAuditedCommand(record.type!) ? { ...record, headers: headersOf(call.peer) } : record;
    const keyed = key === '' ? authored : { ...authored, key: Buffer.from(key) };
    const log = this.#deps.taskLog(this.#jobsTopicId, shard);
    const [offset = 0] = await log.append([keyed], BatchClass.CLIENT);
    const answerFor = <A>(reply: (message: A) => void): ServerCall<A> => new InnerCall(call, reply);
    await new Promise<void>((resolve, reject) => {
      const applied = answerFor<unknown>(() => resolve());
      applied.fail = reject;
      this.#queries.whenApplied(driver, offset, applied, resolve);
    });
    // If the client sent this command twice, only the first record took effect, so use that record's offset.
    const storedAt = (key === '' ? undefined : driver.core.views.requestOffset(key)) ?? offset;
    const first = driver.core.views.original(storedAt);
    // A submit that is refused because of its idempotency key also has the key's run as its original.
    const ofDuplicate = first === storedAt ? undefined : driver.core.views.verdict(storedAt);
    if (ofDuplicate?.accepted === false) throw refusalOf(ofDuplicate);
    if (request.command === 'signal') {
      checkAccepted(driver, first);
      const run = request.signal!.runKey ? driver.core.views.signal(first)?.run : undefined;
      call.reply({ run: run === undefined ? request.signalledRun : formatRunId(shard, run), signalAt: first });
      return;
    }
    if (job === undefined) {
      const run = request.command === 'cancelRun' ? parseRunId(request.cancelRun ?? '').run : first;
      const known = driver.core.views.run(run);
      if (known === undefined && request.command !== 'cancelRun') {
        const verdict = driver.core.views.verdict(first);
        if (verdict?.accepted === false) throw refusalOf(verdict);
        // A submit without a parent always has a run. An idempotency key or request id can outlast that run.
        if (request.submit == null || request.submit.parent != null)
          throw noRunError(driver, request, appId, first !== offset);
        call.reply({ run: formatRunId(shard, run) });
        return;
      }
      // The owner refuses an invalid run with a later record. Wait for it, so that the command fails.
      const wait = known?.waitReason;
      const untilFinal = (wait?.code === 'alsoPaused' ? (wait.first as Reason) : wait)?.code === 'refusal';
      const getRun = { shard, run, atLeast: first, untilFinal } as taskd.GetRunRequest;
      const reply = answerFor<taskd.GetRunResponse.$Properties>(({ run: view }) => {
        if (view?.state === RunState.REFUSED) {
          call.fail(new TaskdError(ErrorCode.CONFLICT, view.error ?? 'the run was refused'));
        } else call.reply({ run: formatRunId(shard, run) });
      });
      this.#queries.getRun(driver, getRun, reply);
      return;
    }
    const getJob = { shard, appId, name: job, atLeast: first, decided: first } as taskd.GetJobRequest;
    const reply = answerFor<taskd.GetJobResponse.$Properties>(({ job: view }) => call.reply({ job: view ?? null }));
    if (request.command === 'deleteJob') {
      reply.fail = (error) => {
        if (error instanceof TaskdError && error.code === ErrorCode.NOT_FOUND) call.reply({});
        else call.fail(error);
      };
    }
    this.#queries.getJob(driver, getJob, reply);
  }

  async #prepare(
    request: taskd.CommandRequest,
    call: CommandCall,
    driverOf: (shard: number) => ShardDriver,
  ): Promise<Prepared> {
    switch (request.command) {
      case 'submit': {
        const submit = checkedSubmit(request.submit!);
        return this.#forApp(request, call, true, RecordType.RUN_SUBMIT, (appId) =>
          taskd.RunSubmit.encode({ ...submit, appId }).finish(),
        );
      }
      case 'putJob': {
        const put = checkedPut(request.putJob!);
        const job = put.name!;
        const prepared = await this.#forApp(request, call, true, RecordType.JOB_PUT, (appId, shard) => {
          const dialect = dialectFor(put, driverOf(shard).core.views.job(appId, job));
          return taskd.JobPut.encode({ ...put, appId, dialect, isDialectUnnamed: !put.dialect }).finish();
        });
        return { ...prepared, job };
      }
      case 'pauseJob':
        return this.#forJob(request, call, RecordType.JOB_PAUSE, taskd.JobPause, request.pauseJob!);
      case 'resumeJob':
        return this.#forJob(request, call, RecordType.JOB_RESUME, taskd.JobResume, request.resumeJob!);
      case 'deleteJob':
        return this.#forJob(request, call, RecordType.JOB_DELETE, taskd.JobDelete, request.deleteJob!);
      case 'runJob': {
        const runJob = checkedJobRun(request.runJob!);
        return this.#forApp(request, call, false, RecordType.JOB_RUN, (appId) =>
          taskd.JobRun.encode({ ...runJob, appId }).finish(),
        );
      }
      case 'cancelRun': {
        const { shard, run } = parseRunId(request.cancelRun!);
        const value = taskd.RunCancel.encode({ run, force: request.force ?? null }).finish();
        return { shard, appId: 0, record: { type: RecordType.RUN_CANCEL, value } };
      }
      case 'replayRun': {
        const replay = checkedStart(request.replay ?? {});
        return forRun(request.replayRun!, RecordType.RUN_REPLAY, (run) =>
          taskd.RunReplay.encode({ ...replay, run }).finish(),
        );
      }
      case 'signal': {
        const signal = checkedSignal(request.signal!);
        if (signal.runKey) {
          return this.#forApp(request, call, signal.start != null, RecordType.RUN_SIGNAL, (appId) =>
            taskd.RunSignal.encode({ ...signal, appId }).finish(),
          );
        }
        return forRun(request.signalledRun, RecordType.RUN_SIGNAL, (run) =>
          taskd.RunSignal.encode({ ...signal, run, appId: null }).finish(),
        );
      }
      default:
        throw invalid('the request has no command: set a field such as submit, put_job or cancel_run');
    }
  }

  async #forApp(
    { app }: taskd.CommandRequest,
    call: CommandCall,
    create: boolean,
    type: number,
    encode: (appId: number, shard: number) => Uint8Array,
  ): Promise<Prepared> {
    const { principal } = call.peer;
    const isSubmit = type === RecordType.RUN_SUBMIT || type === RecordType.JOB_RUN || type === RecordType.RUN_SIGNAL;
    const verb = isSubmit ? 'submit' : 'manage';
    // Check the token before `resolve`, which may create the app.
    principal?.demand(verb, app);
    const { appId, shard } = await this.#apps.resolve(app, create);
    return { shard, appId, record: { type, value: encode(appId, shard) } };
  }

  async #forJob<T extends { readonly name?: string | null }>(
    request: taskd.CommandRequest,
    call: CommandCall,
    type: number,
    codec: { encode(message: T & { appId: number }): { finish(): Uint8Array } },
    message: T,
  ): Promise<Prepared> {
    const prepared = await this.#forApp(request, call, false, type, (appId) =>
      codec.encode({ ...message, appId }).finish(),
    );
    return { ...prepared, job: message.name ?? '' };
  }
}

function forRun(id: string, type: number, encode: (run: number) => Uint8Array): Prepared {
  const { shard, run } = parseRunId(id);
  return { shard, appId: 0, record: { type, value: encode(run) } };
}

function checkRequestId(requestId: string): void {
  if (requestId.length > requestIdLengthMax) {
    throw invalid(`request_id has ${requestId.length} characters; at most ${requestIdLengthMax} are allowed`);
  }
}

/**
 * Turns a command's request id into the key of its record. Replay compares keys across the whole shard, so the key is
 * specific to the kind of command and to its app or run. As a hash, it is never longer than the longest request id.
 */
function commandKey({ type, value }: NewRecord, requestId: string): string {
  // Field 1 of every command is the id of its app or run, so one decoder reads them all.
  const scope = `${type} ${taskd.RunCancel.decode(value!).run}`;
  return Buffer.from(digestOf(Buffer.from(`${scope} ${requestId}`))).toString('base64url');
}

/**
 * Explains why run_job, replay_run or a submit with a parent created no run. Replay doesn't store the cause, so it is
 * read from the state. `isRetry` is true if an earlier command had the request id.
 */
function noRunError(driver: ShardDriver, request: taskd.CommandRequest, appId: number, isRetry: boolean): TaskdError {
  const { app, runJob, submit, replayRun } = request;
  if (isRetry && (runJob == null || driver.core.views.job(appId, runJob.name!) !== undefined)) {
    const what = 'an earlier command with this request_id created no run, or its run ended too long ago';
    return notFound(`${what}: to execute the command again, use a new request_id`);
  }
  if (runJob != null) return notFound(`there is no job "${runJob.name}" in app "${app}": create it with put_job`);
  return submit == null ? replayError(driver, replayRun!) : itemError(driver, submit, appId);
}

function replayError({ core }: ShardDriver, id: string): TaskdError {
  const state = core.views.run(parseRunId(id).run)?.state;
  if (state === undefined) return notFound(`there is no run ${id}, or it ended too long ago: list the dead letters`);
  if (state === RunState.DEAD || state === RunState.TIMED_OUT) {
    return conflict(`run ${id} has already been replayed or purged: list the dead letters again`);
  }
  return conflict(`run ${id} is ${RunState[state]}, and only dead letters can be replayed: submit a new run`);
}

function itemError(
  { core, shard }: ShardDriver,
  { parent, part }: taskd.RunSubmit.$Properties,
  appId: number,
): TaskdError {
  const id = formatRunId(shard, parent!);
  const run = core.views.run(parent!);
  if (run?.appId !== appId) return notFound(`the app has no run ${id}: set parent to the number of an unfinished map`);
  const group = core.views.group(parent!);
  const index = part ?? 0;
  if (group !== undefined && index >= group.total) {
    return invalid(`part is ${index}, but run ${id} has ${group.total} parts: give an index from 0, below that number`);
  }
  if (group?.parts[index] !== undefined) return conflict(`run ${id} already has part ${index}: submit each part once`);
  return conflict(`the parent ${id} is not a map, or has ended or been cancelled: submit a run with policy.map first`);
}

const notFound = (message: string): TaskdError => new TaskdError(ErrorCode.NOT_FOUND, message);
const conflict = (message: string): TaskdError => new TaskdError(ErrorCode.CONFLICT, message);
