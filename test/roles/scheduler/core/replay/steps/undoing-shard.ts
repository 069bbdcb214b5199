import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { runOutcome } from '../../../../../../src/roles/scheduler/queries/run-view.js';
import { Outcome, RunState } from '../../harness.js';
import { TwinShard } from './twin-shard.js';

const { StepKind } = taskd;

export class UndoingShard extends TwinShard {
  mark(lease: DispatchEffect, name: string): number {
    return this.step(lease, name, { kind: StepKind.STEP_KIND_MARK });
  }

  /** Stores a marked step that succeeds. Returns its id. */
  book(lease: DispatchEffect, name: string): number {
    const id = this.mark(lease, name);
    this.step(lease, name);
    return id;
  }

  undo(lease: DispatchEffect, undoes: number, fields: taskd.IStep = {}): void {
    this.step(lease, `undo ${undoes}`, { undoes, ...fields });
  }

  undone(lease: DispatchEffect): void {
    this.end(lease, Outcome.OUTCOME_UNDONE, { error: lease.journal!.error! });
  }

  rest(lease: DispatchEffect): number {
    const id = this.wait(lease, 'paid');
    this.suspend(lease);
    return id;
  }

  /** The run's state and error. */
  shown(id: number): [string, string] {
    const run = this.core.views.run(id)!;
    const batch = this.log.findLast(({ baseOffset }) => baseOffset <= run.causeAt);
    return [RunState[run.state]!, runOutcome(run, batch?.records[run.causeAt - batch.baseOffset]).error];
  }

  get started(): number[] {
    return this.take('dispatch').map(({ run }) => run);
  }
}
