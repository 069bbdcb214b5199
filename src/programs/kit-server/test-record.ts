/** Keeps what the runs of a remote test have done, and describes that and their ends as JSON. */
import { errorFieldsOf } from '../../admin/http/error-fields.js';
import { valueForm } from '../../admin/operations/steps.js';
import { MarkState } from '../../model/marks.js';
import { replayRulesNewest } from '../../model/replay-rules.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { unfinishedSteps } from '../../roles/scheduler/core/derived/cut-off-steps.js';
import type { RunSnapshot } from '../../roles/scheduler/core/queries/snapshots.js';
import { callsLeft } from '../../roles/scheduler/core/replay/steps/child-work.js';
import { sorted } from '../../roles/scheduler/core/replay/steps/unread-signals.js';
import { payloadFields } from '../../text/payload-fields.js';
import type { Report } from '../../worker/attempts/report.js';
import { AttemptStopped } from '../../worker/attempts/run-error.js';
import type { Step } from '../../worker/steps/journal-link.js';
import type { AttemptOptions } from '../../worker/testing/attempt-options.js';
import type { EndedAttempt } from '../../worker/testing/remote-worker.js';
import { ownEnding } from '../../worker/testing/run-ends.js';
import type { TestCluster } from '../../worker/testing/test-cluster.js';

const { Outcome, RunState } = taskd;

const valueFields = (step: Step): object => payloadFields('value', step.value!, valueForm(new taskd.Step(step)));

export class TestRecord {
  /** For each of the test's own runs: the values that a watcher would keep. */
  readonly #output: { readonly value: Uint8Array; readonly passage: number }[][] = [];
  #log: string[] = [];
  readonly #statuses: object[] = [];
  readonly #restarts: object[] = [];
  /** `signal` is the offset of the signal's record. */
  readonly #refused: { readonly signal: number; readonly error: string }[] = [];
  #refusedStep: string | undefined;

  listenersOfNextRun(): Pick<AttemptOptions, 'onLog' | 'onOutput' | 'onDiscard'> {
    const output = this.#output;
    const run = output.push([]) - 1;
    return {
      onLog: (text) => this.#log.push(text),
      onOutput: (value, { passage }) => output[run]!.push({ value: value as Uint8Array, passage }),
      onDiscard: (passage) => (output[run] = output[run]!.filter((each) => each.passage !== passage)),
    };
  }

  stored(run: EndedAttempt['tested'], step: Step): void {
    if (step.isStatus && !run.isChild) this.#statuses.push(valueFields(step));
  }

  ended({ tested, attempt, journal }: EndedAttempt, { outcome, result }: Report): void {
    if (tested.isChild) return;
    const refused = attempt.leftOff?.refusedSignal;
    if (refused) this.#refused.push({ signal: journal.signalOf(refused.wait!), error: refused.error! });
    // A run that was stopped meanwhile doesn't restart.
    if (outcome === Outcome.OUTCOME_RESTARTED && !attempt.stopped)
      this.#restarts.push(payloadFields('value', result!, 'opaque'));
    this.#refusedStep = attempt.refusedStep;
  }

  /** The new run has an output and a log of its own. */
  replayed(): void {
    [this.#output[0], this.#log] = [[], []];
  }

  lists({ shard, runs, signals }: TestCluster): object {
    const first = runs.latest(runs.own[0]!);
    const { replies, endings } = runs.of(first);
    const signalAt = (offset: number): { signal: number; name: string } => {
      const { index, fields } = signals.sent.get(offset)!;
      return { signal: index, name: fields.name! };
    };
    const journal = shard.core.views.wholeJournal(first);
    const read = endings.get(first)?.report.signalsRead;
    const { lost = [], waiting = [] } = journal ? sorted(journal, read ? new taskd.SignalsRead(read) : undefined) : {};
    return {
      output: this.#output.map((values) => values.map(({ value }) => payloadFields('value', value))),
      log: this.#log,
      statuses: this.#statuses,
      restarts: this.#restarts,
      payments: [...new Set(runs.own.flatMap((run) => runs.of(run).payments.made))],
      replies: replies.map(({ signal, reply }) => ({
        ...signalAt(signal),
        ...(reply.isRejection ? { error: reply.error, errorFields: errorFieldsOf(reply) } : valueFields(reply)),
      })),
      refusedSignals: this.#refused.map(({ signal, error }) => ({ ...signalAt(signal), error })),
      unreadSignals: [...lost, ...waiting].sort((a, b) => a.at - b.at).map(({ at }) => signalAt(at).signal),
    };
  }

  /** For each of the test's own runs: its `result`, or why it has none. `leaseToken` names the execution that has failed. */
  ends(cluster: TestCluster): object[] {
    const { shard, runs } = cluster;
    return runs.own.map((first) => {
      const run = shard.core.views.run(runs.latest(first))!;
      if (run.state === RunState.SUCCEEDED) return payloadFields('result', shard.detailsOf(run).result);
      const { report, error, token } = runs.of(run.run).halt ?? ownEnding(cluster, run);
      const stopCause = error instanceof AttemptStopped ? error.stopCause : undefined;
      return {
        isCancelled: stopCause === 'cancelled' || report.outcome === Outcome.OUTCOME_CANCELLED,
        isOverdue: stopCause === 'timed-out' && token === undefined,
        hasTimedOut: report.outcome === Outcome.OUTCOME_TIMED_OUT,
        leaseToken: token,
        error: report.error ?? (error as Error).message,
        ...(run.undoLeft !== undefined && { undoLeft: run.undoLeft, problems: this.#problems(cluster, run) }),
      };
    });
  }

  /** Why work may be left, by the names of the steps and calls that `run.undoLeft` has. */
  #problems({ shard }: TestCluster, run: RunSnapshot): object {
    const journal = shard.core.views.wholeJournal(run.run)!;
    const { incomplete, undoable } = callsLeft(journal, run.state === RunState.CANCELLED);
    const isStopped = run.state === RunState.CANCELLED || run.isOverdue;
    const steps = {
      refused: isStopped && this.#refusedStep !== undefined ? [{ name: this.#refusedStep }] : [],
      kept: undoable,
      unreached: [...unfinishedSteps(journal, replayRulesNewest), ...(journal.marks?.withState(MarkState.DONE) ?? [])],
      unknown: [...incomplete, ...(journal.marks?.unknown ?? [])],
      failed: journal.marks?.withState(MarkState.UNDO_FAILED) ?? [],
    };
    return Object.fromEntries(Object.entries(steps).flatMap(([why, all]) => all.map(({ name }) => [name, why])));
  }
}
