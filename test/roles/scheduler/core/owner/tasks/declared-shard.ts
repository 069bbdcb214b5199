import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { offeredTasks } from '../../../../../../src/roles/scheduler/core/owner/sessions/offered-tasks.js';
import type { SessionInfo } from '../../../../../../src/roles/scheduler/core/owner/sessions/session.js';
import { argumentsOf } from '../../../../../../src/roles/scheduler/core/tables/runs/arguments-cache.js';
import { appId, encode, Harness, Outcome } from '../../harness.js';

export type Declaration = taskd.TaskDeclaration.$Properties;
type Answer = taskd.PreparationAnswer.$Properties;

export const labelled = (labels: Record<string, string>): taskd.Label.$Properties[] =>
  Object.entries(labels).map(([name, value]) => ({ name, value }));

/** Computes each setting from the arguments, which are a tenant's name. */
const byTenant = (tenant: string): Answer => ({ key: tenant, labels: labelled({ tenant }) });

/** A shard whose workers declare tasks. The default name of a task is `p`. */
export class DeclaredShard extends Harness {
  #workers = 0;

  static owned(): DeclaredShard {
    const shard = new DeclaredShard();
    shard.acquire();
    return shard;
  }

  start(declared: Declaration | Declaration[], fields: Partial<SessionInfo> = {}): number {
    const tasks = [declared].flat().map((each) => ({ name: 'p', ...each }));
    const processors = tasks.map(({ name }) => name!);
    const request = taskd.AttachRequest.decode(taskd.AttachRequest.encode({ appId, tasks, processors }).finish());
    return this.worker(`w${++this.#workers}`, { processors, tasks: offeredTasks(request, this.core.tasks), ...fields });
  }

  stop(session: number): void {
    this.core.detach(session, true);
    this.settle();
  }

  submit(args: string, fields: taskd.IRunSubmit = {}): number {
    return this.client(encode.submit({ arguments: Buffer.from(args), ...fields }));
  }

  /** Answers all requests for computed settings, until there are no more. Returns their number. */
  answer(compute: (args: string, sessionId: number) => Answer = byTenant): number {
    let count = 0;
    for (let asked = this.take('prepare'); asked.length > 0; asked = this.take('prepare')) {
      for (const { sessionId, number, arguments: args, argumentsAt } of asked) {
        const text = Buffer.from(args ?? this.#argumentsAt(argumentsAt)).toString();
        this.core.prepared(sessionId, [new taskd.PreparationAnswer({ ...compute(text, sessionId), number })]);
        count++;
      }
      this.settle();
    }
    return count;
  }

  #argumentsAt(offset: number): Uint8Array {
    return argumentsOf(this.log.flatMap(({ records }) => records).find((each) => each.offset === offset)!).arguments;
  }

  finish({ sessionId, run, token }: DispatchEffect, fields: taskd.IRunReport = {}): void {
    this.report(sessionId, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED, ...fields });
  }

  fail(dispatch: DispatchEffect, nonRetryable = false): void {
    this.finish(dispatch, { outcome: Outcome.OUTCOME_FAILED, error: 'failed', nonRetryable });
  }

  /** Ends each attempt with a success, one round at a time. Returns the runs of each round. */
  rounds(): number[][] {
    const rounds: number[][] = [];
    for (let all = this.take('dispatch'); all.length > 0; all = this.take('dispatch')) {
      rounds.push(all.map(({ run }) => run));
      for (const each of all) this.finish(each);
    }
    return rounds;
  }

  labelsOf(run: number): Record<string, string> {
    return Object.fromEntries(this.core.labelsOf(run).map(({ name, value }) => [name!, value!]));
  }

  count(type: taskd.RecordType): number {
    return this.log.flatMap(({ records }) => records).filter((record) => record.type === type).length;
  }

  /** A new owner that has loaded a checkpoint of this one. */
  successor(): DeclaredShard {
    const next = new DeclaredShard();
    next.core.checkpoints.load(Buffer.concat(this.core.checkpoints.save()), this.nowMs);
    Object.assign(next, { nextOffset: this.nextOffset, nowMs: this.nowMs });
    next.log.push(...this.log);
    next.acquire('next');
    return next;
  }
}
