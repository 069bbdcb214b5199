/** Serves AwaitSignal: says which run has got a signal, and waits for the reply. */

import { errorLine } from '../../../base/error-text.js';
import { ErrorCode, invalid, TaskdError } from '../../../base/errors.js';
import { formatRunId } from '../../../model/run-id.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { Receipt } from '../core/tables/journals/receipts.js';
import { withValueDetached } from '../queries/detached-trailers.js';
import { checkAccepted, forgetOnCancel, type QueryService, waiterOf } from '../queries/query-service.js';
import type { ShardDriver } from '../shard/shard-driver.js';

const waitMsMax = 60_000;
/** A long poll ends after this part of its deadline, so that the answer arrives in time. */
const waitShare = 0.9;

interface Parts {
  readonly apps: AppDirectory;
  readonly queries: QueryService;
}

type Call = ServerCall<taskd.IAwaitSignalResponse>;

export function answerAwaitSignal(
  parts: Parts,
  driver: ShardDriver,
  { atLeast, wait, waitMs, takesRejection }: taskd.AwaitSignalRequest,
  call: Call,
): void {
  const { apps, queries } = parts;
  const { views } = driver.core;
  const answer = (mayWait: boolean): void => {
    const signal = views.signal(atLeast);
    if (signal === undefined) {
      checkAccepted(driver, atLeast);
      const text =
        'the signal is stored, but so many others have followed that the scheduler has forgotten its outcome';
      throw new TaskdError(ErrorCode.OUTCOME_UNKNOWN, `${text}: check the run before you send it again`);
    }
    const { run, isDuplicate, receipt, isOpen } = signal;
    const appId = receipt?.appId ?? views.appOf(run);
    if (appId !== undefined) queries.checkMayView(appId, call.peer);
    if (!wait || (isOpen && !mayWait)) call.reply({ run, isDuplicate, firstAt: receipt?.at ?? atLeast });
    else if (isOpen) awaitChange(queries, driver, receipt!.at, waitMs ?? waitMsMax, call, answer);
    else if (receipt?.replyAt == null) throw noReply(driver, receipt, appId);
    else {
      const head = { run: receipt.run, isDuplicate, app: apps.nameOf(receipt.appId) };
      readReply(driver, receipt.replyAt).then(
        (reply) =>
          reply.isRejection && !takesRejection
            ? call.fail(rejected(formatRunId(driver.shard, head.run), reply))
            : call.reply({ ...head, reply }),
        (error: unknown) => call.fail(error),
      );
    }
  };
  queries.whenApplied(driver, atLeast, call, () => answer(true));
}

/** `then` gets false if the poll's time is over. */
function awaitChange(
  { clock }: QueryService,
  driver: ShardDriver,
  at: number,
  waitMs: number,
  call: Call,
  then: (mayWait: boolean) => void,
): void {
  const forget = (): void => {
    timer.cancel();
    stop();
  };
  const end = (mayWait: boolean, error?: TaskdError): void => {
    forget();
    waiterOf(call, () => then(mayWait)).done(error);
  };
  const timer = clock.timer(Math.min(waitMs, waitMsMax, Math.max(0, waitShare * call.remainingMs())), () => end(false));
  const stop = driver.waiters.awaitDecided(at, { done: (error) => end(true, error) });
  forgetOnCancel(call, forget);
  driver.core.watchReceipt(at);
}

async function readReply({ records, shard }: ShardDriver, at: number): Promise<taskd.Step.$Properties> {
  const record = await records.undamagedAt(at);
  if (record?.type === taskd.RecordType.RUN_STEP) return withValueDetached(taskd.RunStep.decode(record.value!).step!);
  const report = record?.type === taskd.RecordType.RUN_REPORT ? taskd.RunReport.decode(record.value!) : undefined;
  if (report?.leftOff?.refusedSignal != null) {
    const problem = `run ${formatRunId(shard, report.run)} has set the signal aside, because no worker accepts its value`;
    throw invalid(`${problem}: ${report.leftOff.refusedSignal.error}`);
  }
  const remedy = 'check the log with "taskctl log" (see docs/reference/procedures/repair.md)';
  throw new TaskdError(ErrorCode.DATA_LOSS, `the reply can't be read from offset ${at} of shard ${shard}: ${remedy}`);
}

function rejected(id: string, { error }: taskd.Step.$Properties): TaskdError {
  return new TaskdError(ErrorCode.CONFLICT, `run ${id} has rejected the signal: ${errorLine(error ?? '')}`);
}

function noReply(
  { shard, core: { views } }: ShardDriver,
  receipt: Readonly<Receipt> | undefined,
  appId: number | undefined,
): TaskdError {
  if (receipt === undefined && appId !== undefined && views.app(appId)?.isDeleted) {
    const text = "the signal's app was removed, with its runs and their replies: submit a new run, and ask that one";
    return new TaskdError(ErrorCode.CONFLICT, text);
  }
  if (receipt === undefined) {
    const text =
      'the signal was accepted, but too long ago for its reply: a reply is kept for a day if the signal has an idempotency key';
    return new TaskdError(ErrorCode.NOT_FOUND, text);
  }
  const id = views.journal(receipt.run, 0, 0)?.run ?? receipt.run;
  const run = views.run(id);
  const state = run === undefined ? '' : ` as ${taskd.RunState[run.state]}`;
  const how = run?.isErased ? 'was erased' : receipt.isClosed && run?.restarts ? 'has restarted' : `has ended${state}`;
  const isDead = !receipt.isClosed && (run?.state === taskd.RunState.DEAD || run?.state === taskd.RunState.TIMED_OUT);
  const remedy = isDead
    ? 'the dead letter keeps the signal for its replay, so ask again only with the same idempotency key'
    : 'its log names the signals that it has not read, and its code must call reply for the others';
  return new TaskdError(
    ErrorCode.CONFLICT,
    `run ${formatRunId(shard, id)} ${how} without a reply to the signal: ${remedy}`,
  );
}
