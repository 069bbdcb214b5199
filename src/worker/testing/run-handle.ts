/** Turns the calls of a test's `drive` into the records that a client would write. */
import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { checkBoolean, checkInteger } from '../../base/option-values.js';
import { checkOptions, shown } from '../../base/options.js';
import { durationInMs } from '../../base/time-options.js';
import { firstEntryId } from '../../client/jobs/run-steps.js';
import { startFields } from '../../client/jobs/start-fields.js';
import type { RunState } from '../../model/answers/run-state.js';
import { stepList } from '../../model/journal/listed-step.js';
import { deadStates, finalStates } from '../../model/run.js';
import { parseRunId } from '../../model/run-id.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { TestCluster } from './test-cluster.js';
import type { TestRun } from './test-run.js';

const { RecordType } = taskd;

/** `first` is the run's offset in the log. */
export function testRunOf(cluster: TestCluster, first: number): TestRun {
  const { shard, runs } = cluster;
  const latest = (): number => runs.latest(first);
  const id = (): string => runs.idOf(latest());
  const state = (): RunState => taskd.RunState[shard.core.views.stateOf(latest())] as RunState;
  const conflict = (remedy: string): Error =>
    new TaskdError(ErrorCode.CONFLICT, `run ${id()} is ${state()}: ${remedy}`);
  const deadLetter = (): number => {
    if (!deadStates.includes(state())) throw conflict('only dead letters can be replayed or purged');
    return latest();
  };
  return {
    get id() {
      return id();
    },
    get state() {
      return state();
    },
    async advance(duration) {
      const ms = durationInMs(duration, 'the time of advance');
      checkInteger(ms ?? null, 'the time of advance', 0, Number.MAX_SAFE_INTEGER);
      cluster.checkDriven('advance');
      await cluster.advance(ms);
    },
    async signal(name, value, options = {}) {
      checkOptions(options, 'run.signal', { about: true, idempotencyKey: true, submit: true });
      const { about, idempotencyKey, submit } = options;
      if (submit !== undefined) checkOptions(submit, 'submit', { arguments: true });
      const start = submit && runs.of(first).submission(submit.arguments);
      if (start?.idempotencyKey === '') throw invalid('a child has no next run: leave out submit');
      cluster.signals.sendNow(first, { name, value, about }, idempotencyKey, start);
      cluster.decide();
    },
    async cancel(options = {}) {
      checkOptions(options, 'run.cancel', { force: true });
      checkBoolean(options.force, 'force');
      if (finalStates.has(state())) throw conflict('only an unfinished run can be cancelled');
      cluster.cancel(latest(), options.force);
    },
    async replay(options = {}) {
      checkOptions(options, 'run.replay', { fromStep: true, arguments: true });
      cluster.checkDriven('replay');
      const run = deadLetter();
      const [bytes, argumentsArtifact] = shard.pack(startFields(options, runs.format).arguments);
      const fromStep = options.fromStep === undefined ? null : firstEntryId(id(), shard.entries(run), options.fromStep);
      const replay = { run, fromStep, argumentsArtifact, arguments: argumentsArtifact ? new Uint8Array(0) : bytes };
      const offset = shard.command(RecordType.RUN_REPLAY, taskd.RunReplay.encode(replay).finish());
      if (shard.core.views.appOf(offset) === undefined) throw conflict('it is no longer a dead letter');
      runs.replayed(run, offset);
      cluster.decide();
    },
    async purge() {
      shard.command(RecordType.RUN_DISCARD, taskd.RunDiscard.encode({ run: deadLetter() }).finish());
      cluster.decide();
    },
    child(call) {
      const child = stepList(shard.entries(latest()), false).find(({ step }) => step.name === call)?.step.child?.runId;
      if (child !== undefined) return testRunOf(cluster, parseRunId(child).run);
      throw new TaskdError(ErrorCode.NOT_FOUND, `run ${id()} has no call ${shown(call)}: advance until it has made it`);
    },
    killWorker: () => cluster.killWorker(),
  };
}
