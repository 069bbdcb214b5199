/**
 * Entry point of a processor's thread or process. Loads the processor from its file and executes one run at a time. The
 * parent is a `ProcessorPool`, which kills this thread or process if a run doesn't stop in time.
 */

import { AwaitedRuns, attributeWaits, awaitedBy, awaitedFields } from '../../model/awaited-runs.js';
import type { PayloadCodec } from '../../model/payload.js';
import { endlessWaits, timedWaits } from '../../model/result-waits.js';
import { ThrownClasses } from '../../model/thrown-classes.js';
import { noClasses } from '../../model/values/classes.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { NodeClock } from '../../runtime/node/node-clock.js';
import { watchOutput } from '../../runtime/node/own-output.js';
import { listenToParent, onOwnExit, sideArguments, workingFolder } from '../../runtime/node/side-script.js';
import { callHandler } from '../../runtime/node/who-awaits.js';
import { elapse } from '../../runtime/waiting.js';
import { Attempt } from '../attempts/attempt.js';
import { copyOfThrown } from '../attempts/error-copy.js';
import { failureReport, originalOf, type Report } from '../attempts/report.js';
import { AttemptStopped, type StopCause } from '../attempts/run-error.js';
import type { PayingStep } from '../steps/journal-link.js';
import { RemoteJournal } from './host-journal.js';
import { HostLog } from './host-log.js';
import { RemoteOutput } from './host-output.js';
import { loadCodec, loadProcessor } from './processor-file.js';
import type { HostAwaits, HostLines, HostMessage, HostReport, HostRun, HostWentOn } from './processor-pool.js';

const thrownClasses = new ThrownClasses();
const [url = '', name = '', codecUrl = ''] = sideArguments();
let present: Attempt | undefined;
/** The link to the journal of `present`, once it has used a step. */
let link: RemoteJournal | undefined;
/** The link to the output of `present`. */
let output: RemoteOutput | undefined;
/** The working folder after the processor was loaded. Undefined until then. */
let folder: string | undefined;
let isOutputEnded = false;
/** True if a run has left the function of a step behind that has timed out. Only the end of this host stops that. */
let hasLateTries = false;
/**
 * Why the current run should stop, or undefined. Kept here because a stop message can arrive while the processor is
 * still being loaded, before the `Attempt` exists.
 */
let stopCause: StopCause | undefined;

const answer = listenToParent((received) => {
  const message = received as HostMessage;
  if (message.kind === 'run') {
    stopCause = undefined;
    const { leaseToken } = message.context;
    void run(message).then((ending) =>
      answer({
        kind: 'taskd report',
        leaseToken,
        ...ending,
        isReusable: !isOutputEnded && !hasLateTries && folder === workingFolder(),
      } satisfies HostReport),
    );
    return;
  }
  if (message.kind === 'journal') link?.answered(message);
  else if (message.kind === 'flushed') output?.flushed(message);
  else if (message.kind === 'hold') void present?.flow.hold().then(() => link?.held());
  else if (message.kind === 'final cancel') present?.flow.cancelFinally();
  else {
    stopCause = message.cause;
    present?.stop(stopCause, message.reason);
  }
});

const clock = new NodeClock();
const log = new HostLog(clock, (leaseToken, lines) => {
  answer({ kind: 'taskd log', leaseToken, lines } satisfies HostLines);
});
watchOutput(
  (stream, text) => log.output.add(stream, text),
  () => {
    isOutputEnded = true;
  },
);
onOwnExit(() => log.end());
attributeWaits(() => {
  if (present === undefined) return undefined;
  if (!awaitedBy.has(present)) void reportWaits(present);
  return awaitedBy.get(present);
});

/** Until the attempt ends, tells the worker whether it waits for other runs. See slot-deadlock.ts and wait-reports.ts. */
async function reportWaits(attempt: Attempt): Promise<void> {
  const awaited = new AwaitedRuns();
  awaitedBy.set(attempt, awaited);
  await elapse(clock, 0);
  while (present === attempt) {
    const seen = await awaited.look();
    const run = seen && awaitedFields(seen);
    const [endless, timed] = [[...(endlessWaits.of(attempt) ?? [])], [...(timedWaits.of(attempt) ?? [])]];
    answer({ kind: 'taskd awaits', leaseToken: attempt.token, run, endless, timed } satisfies HostAwaits);
    await elapse(clock, 1_000);
  }
}

async function run({
  arguments: bytes,
  context,
  deadline,
  span,
  journal,
  stepDefaults,
}: HostRun): Promise<Pick<HostReport, 'report' | 'thrown' | 'throttle'>> {
  let attempt: Attempt | undefined;
  try {
    const codec = codecUrl === '' ? undefined : await loadCodec(codecUrl);
    const processor = await loadProcessor(url, name, { codec });
    folder ??= workingFolder();
    const [shard = 0, run = 0] = context.runId.split(':').map(Number);
    const { leaseToken: token, attempt: number, attemptsMax, job, dueMs, createdMs, app, traceparent } = context;
    const given = {
      run,
      token,
      attempt: number,
      attemptsMax,
      job,
      dueMs,
      createdMs,
      traceparent,
      arguments: bytes,
      processor: name,
    };
    attempt = new Attempt(taskd.Dispatch.create(given), shard, processor, log);
    attempt.deadline = deadline;
    attempt.app = app;
    attempt.related = context;
    attempt.flow.start = journal;
    attempt.flow.defaults = stepDefaults;
    const ownOutput = new RemoteOutput(token, answer);
    attempt.outputHost = { linkOf: () => ownOutput };
    output = ownOutput;
    present = attempt;
    log.begin(attempt);
    if (stopCause !== undefined) throw new AttemptStopped(stopCause);
    const report = await execute(attempt, span, codec);
    if (attempt.accepted) report.accepted = attempt.accepted;
    if (attempt.leftOff) report.leftOff = attempt.leftOff;
    return { report, throttle: attempt.flow.throttle };
  } catch (error) {
    const classes = attempt?.classes ?? noClasses;
    const report = failureReport(error, attempt?.stopCause, classes);
    if (folder === undefined) report.unfit = true;
    if (attempt?.accepted) report.accepted = attempt.accepted;
    if (attempt?.leftOff) report.leftOff = attempt.leftOff;
    if (attempt?.refusedStep) report.refusedStep = attempt.refusedStep;
    if (attempt?.rootSpan) report.traceparent = attempt.rootSpan;
    return { report, thrown: copyOfThrown(originalOf(error), classes, 'worker') };
  } finally {
    if (attempt !== undefined) attempt.scope.handler = undefined;
    hasLateTries = attempt?.flow.execution?.tries.hasLateTries === true;
    present = undefined;
    link = undefined;
    log.end();
  }
}

/** Resolves when the processor has returned, or its execution is suspended. */
function execute(attempt: Attempt, span: string, codec: PayloadCodec | undefined): Promise<Report> {
  return new Promise((resolve, reject) => {
    const suspend = (knownEntries: number, isReady = false, awaited?: PayingStep): void => {
      attempt.suspended();
      const awaitedStep = awaited ? { name: awaited.name, uses: [...awaited.uses] } : null;
      resolve({ outcome: taskd.Outcome.OUTCOME_SUSPENDED, knownEntries, isReady, awaitedStep });
    };
    const linkOf = (): RemoteJournal => {
      const created = new RemoteJournal(attempt.token, answer, suspend);
      // Code that an earlier run has left behind must not take over the answers.
      if (attempt === present) link = created;
      return created;
    };
    // This message must follow the report of the suspension.
    const wentOn = ({ token: leaseToken }: Attempt, busyMs: number, warning?: string): void =>
      clock.defer(() => answer({ kind: 'taskd went on', leaseToken, busyMs, warning } satisfies HostWentOn));
    attempt.stepHost = { clock, format: codec, thrownClasses, linkOf, wentOn };
    callHandler(attempt, {
      call: () => attempt.execute(span).then((value) => attempt.reportOf(value)),
      returned: (_, report) => resolve(report as Report),
      threw: (_, error) => reject(error),
    });
  });
}
