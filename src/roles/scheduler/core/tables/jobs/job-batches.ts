/**
 * A *batch* changes several jobs of an app, all or none. It comes from a client's JobsProposed, or from what workers declare.
 * The owner writes a JobStaged for each new version, and then one JobsChanged, which alone has an effect. See
 * proto/job-sets.proto.
 *
 * A job that leaves a set is *retired*: it is not in force, but keeps its runs, its pause and its next fire.
 */

import type { NumberList } from '../../../../../base/number-list.js';
import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import { dayMs } from '../../../../../base/typed-numbers.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Section } from '../../formats/section.js';

/** See `Job.keptFireMs`. Long enough for a rollback, and too short for a forgotten process of an old release. */
export const returnMs: number = dayMs;

export interface ProposedBatch {
  readonly message: taskd.JobsProposed;
  /** For the audit trail. */
  author?: taskd.Author.$Properties | undefined;
}

/** The records of batches that have not taken effect yet. */
export class JobBatches implements Section<taskd.SavedJobBatch.$Properties> {
  readonly partEntriesMax = 1;
  /** By offset, oldest first. */
  readonly proposed: Map<number, ProposedBatch> = new Map();
  /** By the job's name. The next JobsChanged or Acquire empties it. */
  readonly staged: Map<string, { readonly offset: number; readonly put: taskd.JobPut }> = new Map();

  stage(put: taskd.JobPut, offset: number): void {
    // Copy the arguments, so that the job doesn't keep the log's whole batch in memory.
    put.arguments = new Uint8Array(put.arguments);
    this.staged.set(put.name, { offset, put });
  }

  /** The offsets of the records, of one app or of all. */
  *offsets(appId?: number): Generator<number> {
    for (const [offset, { message }] of this.proposed) if ((appId ?? message.appId) === message.appId) yield offset;
    for (const { offset, put } of this.staged.values()) if ((appId ?? put.appId) === put.appId) yield offset;
  }

  addNeeded(offsets: NumberList): Sliced {
    return eachOf(this.offsets(), (offset) => offsets.push(offset));
  }

  *saved(): Generator<taskd.SavedJobBatch.$Properties> {
    for (const [offset, { message, author = null }] of this.proposed) yield { offset, proposed: message, author };
    for (const { offset, put } of this.staged.values()) yield { offset, staged: put };
  }

  restore({ offset, proposed, author, staged }: taskd.SavedJobBatch): void {
    if (staged != null) this.stage(staged as taskd.JobPut, offset);
    else this.proposed.set(offset, { message: proposed as taskd.JobsProposed, author: author ?? undefined });
  }
}
