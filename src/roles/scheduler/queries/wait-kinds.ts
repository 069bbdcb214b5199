/**
 * For each kind of `Wait` (proto/waits.proto): what it waits for, and its answer. A wait never fails. In any unusual case
 * it ends without an answer, and the client gets the error from the wait's own call.
 */

import { isFinal } from '../../../model/run.js';
import { settingsLength } from '../../../model/run-settings.js';
import type { Peer, ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Codec } from '../../../net/wire/methods.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { RunLogs } from '../history/run-logs.js';
import { lacksValues, type OutputService } from '../output/output-service.js';
import { mayViewApp } from '../rights.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { answerAwaitSignal } from '../steps/await-signal.js';
import { detachOfRun } from './detached-trailers.js';
import { isAsSeen, type QueryService } from './query-service.js';
import { endedRunView } from './run-view.js';
import type { Waiter } from './waiters.js';

export interface WaitServices {
  readonly jobsTopicId: number;
  readonly apps: AppDirectory;
  readonly queries: QueryService;
  readonly output: OutputService;
  readonly logs: RunLogs;
}

export interface Outcome extends taskd.WaitOutcome.$Properties {
  readonly id: number;
  /** About the size of its answer. */
  readonly bytes?: number;
}

/** For a run's fields other than its result and its texts. A frame has room for twice as much. */
const viewBytes = 512;
const noBytes = new Uint8Array(0);

/** Adds `waiter` for the wait's next change, and returns a function that removes it. Returns undefined if the wait is over. */
export function watch(
  services: WaitServices,
  driver: ShardDriver,
  peer: Peer,
  wait: taskd.Wait,
  waiter: Waiter,
): (() => void) | undefined {
  const { core, waiters } = driver;
  const { ownRun, run, output, reply, linesOf } = wait;
  if (reply != null) {
    const { receipt, isOpen } = core.views.signal(reply.atLeast!) ?? {};
    if (!isOpen || !mayView(services, peer, wait, receipt!.appId)) return undefined;
    core.watchReceipt(receipt!.at);
    return waiters.awaitDecided(receipt!.at, waiter);
  }
  const id = ownRun ?? run?.run ?? output?.run ?? linesOf;
  if (id == null || !mayView(services, peer, wait, core.views.appOf(id))) return undefined;
  if (isFinal(core.views.stateOf(id))) return undefined;
  if (ownRun != null || (run != null && !run.seenState)) {
    core.watchRun(id);
    return waiters.awaitEnded(id, waiter);
  }
  if (!isUnchanged(services, driver, wait, id)) return undefined;
  core.watchJournal(id);
  return waiters.awaitChanged(id, waiter);
}

function isUnchanged({ logs }: WaitServices, driver: ShardDriver, wait: taskd.Wait, id: number): boolean {
  const { run: seen, output, stamp, createdMs } = wait;
  if (seen == null && output == null) {
    const { epoch, count } = logs.stampOf(driver, id);
    return stamp?.epoch === epoch && stamp.count === count;
  }
  const run = driver.core.views.run(id);
  if (run === undefined || (createdMs !== 0 && run.createdMs !== createdMs)) return false;
  return seen != null
    ? isAsSeen(run, seen as taskd.GetRunRequest)
    : lacksValues(run, output as taskd.ReadOutputRequest);
}

/** False also if the app is unknown, or if the client means another data folder. */
function mayView(services: WaitServices, peer: Peer, { jobsTopicId }: taskd.Wait, appId: number | undefined): boolean {
  if (appId === undefined || (jobsTopicId !== 0 && jobsTopicId !== services.jobsTopicId)) return false;
  return peer.principal === undefined || mayViewApp(services.apps.nameOf(appId), peer);
}

/** The outcome of a wait that is over. Never rejects. */
export function answerOf(
  services: WaitServices,
  driver: ShardDriver,
  peer: Peer,
  wait: taskd.Wait,
): Outcome | Promise<Outcome> {
  const { views } = driver.core;
  const { id, ownRun, run, output, reply, linesOf } = wait;
  const appId =
    reply == null
      ? views.appOf(ownRun ?? run?.run ?? output?.run ?? linesOf ?? -1)
      : views.signal(reply.atLeast!)?.receipt?.appId;
  if (!mayView(services, peer, wait, appId)) return { id };
  if (reply != null) {
    const request = new taskd.AwaitSignalRequest({
      atLeast: reply.atLeast!,
      wait: true,
      waitMs: 0,
      takesRejection: reply.takesRejection!,
    });
    return replyOf(id, peer, taskd.AwaitSignalResponse, (call) => answerAwaitSignal(services, driver, request, call));
  }
  if (ownRun != null) return ownRunOf(services, driver, id, ownRun);
  if (run != null) {
    const request = new taskd.GetRunRequest({ run: run.run! });
    return replyOf(id, peer, taskd.GetRunResponse, (call) => services.queries.getRun(driver, request, call));
  }
  if (output != null) {
    const request = new taskd.ReadOutputRequest({ ...output, wait: false });
    return replyOf(id, peer, taskd.ReadOutputResponse, (call) => services.output.read(driver, request, call));
  }
  return isFinal(views.stateOf(linesOf!)) ? { id } : { id, stamp: services.logs.stampOf(driver, linesOf!) };
}

function ownRunOf({ apps }: WaitServices, driver: ShardDriver, id: number, runId: number): Outcome | Promise<Outcome> {
  const run = driver.core.views.run(runId);
  if (run === undefined || run.causeAt < 0) return { id };
  const outcomeOf = (cause: StoredRecord | undefined): Outcome => {
    // A replay, or a run with a status, needs other records than the one that ended it.
    if (cause === undefined || run.isReplay || run.statusAt !== undefined) return { id };
    // Its task's debounce has replaced the arguments that the client has kept.
    if (run.argumentsAt > runId) return { id };
    const ended = endedRunView(driver.shard, apps.nameOf(run.appId), run, cause);
    const texts = ended.error!.length + (ended.errorCopy?.length ?? 0) + settingsLength(ended);
    const bytes = viewBytes + ended.result!.length + 3 * texts;
    return { id, ended: detachOfRun(ended), bytes };
  };
  const cause = driver.records.justReplayed(run.causeAt);
  if (cause !== undefined) return outcomeOf(cause);
  return driver.records
    .at(run.causeAt)
    .then(outcomeOf)
    .catch(() => ({ id }));
}

/** Calls the handler of a request that doesn't wait, and encodes its reply. */
function replyOf<A>(
  id: number,
  peer: Peer,
  codec: Pick<Codec<unknown, A>, 'encode'>,
  handle: (call: ServerCall<A>) => void,
): Promise<Outcome> {
  return new Promise<A>((reply, fail) => {
    handle({ peer, payload: noBytes, isCancelled: false, remainingMs: () => 0, onCancel: () => {}, reply, fail });
  })
    .then((message) => {
      const answer = codec.encode(message).finish();
      return { id, answer, bytes: answer.length };
    })
    .catch(() => ({ id }));
}
