import type { MutantList } from './mutant.js';

/**
 * The safety rules of jobs, from the log to the scheduler. Some are missing here, because another check hides their
 * removal while broker and scheduler are one process:
 * - A decision of an old epoch has no effect. It can reach the log after a newer Acquire only from a second scheduler
 *   or over the network. Within one process, all appends of an epoch come before the next Acquire, or are lost with the
 *   process.
 * - LeaseLost, LeaseReturned and AttemptTimedOut with an outdated token have no effect. Within an epoch the overlay
 *   (`Decisions`) prevents a lease while another decision about the run is pending. Across epochs, fencing voids
 *   them.
 * - LeaseLost after the report of the same lease has no effect. Reports arrive over the session first, and
 *   `PendingReports` delays the expiry. Only a worker that can reach the broker but not the owner gets its report into
 *   the log unnoticed, just before the lease expires.
 *
 * Another rule is missing because the scenario does not detect its removal yet (60 seeds passed):
 * - A worker's session ends when its validity is over. The worker checks this every 250 ms anyway, so the removal
 *   matters only if a dispatch arrives just before a pause that is longer than a lease.
 */
export const jobsMutants: MutantList = {
  subject: 'jobs',
  simulation: 'jobs',
  seeds: 60,
  mutants: [
    {
      name: 'answer before sync',
      edits: [
        [
          'storage/log/group-writer.js',
          'await this.#device.sync(this.isUrgent, () => handle.write(chunks, part.position));',
          'this.#events.synced(group); await handle.write(chunks, part.position);',
        ],
      ],
    },
    {
      name: 'committed when appended',
      edits: [
        [
          'storage/log/partition-log.js',
          `        space.appended(length);
        return baseOffset;`,
          `        space.appended(length);
        queueMicrotask(() => {
            if (this.#syncedEnd >= end) return;
            this.#syncedEnd = end;
            this.#tailCache.synced(end);
            this.onSynced(end);
        });
        return baseOffset;`,
        ],
      ],
    },
    {
      name: 'lease sent before commit',
      edits: [
        [
          'roles/scheduler/shard/shard-driver.js',
          `            if (records.length > 0)
                this.#append(records);`,
          `            if (records.length > 0) {
                this.#append(records);
                const baseOffset = this.core.nextOffset;
                const guessed = records.map((record, i) => ({ ...record, offset: baseOffset + i }));
                this.core.replay({ baseOffset, appendTimestampMs: clock.wallMs(), batchClass: BatchClass.OWNER, records: guessed }, clock.monotonicMs());
            }`,
        ],
      ],
    },
    {
      name: 'RunLeased: state not checked',
      edits: [
        [
          'roles/scheduler/core/replay/runs/run-leases.js',
          `            !runs.isWaiting(row) ||
            runs.attempts`,
          '            runs.attempts',
        ],
      ],
    },
    {
      name: 'report matched by run',
      edits: [
        [
          'roles/scheduler/core/replay/runs/run-machine.js',
          'if (row === 0 || runs.lease.get(row) !== report.token)',
          'if (row === 0)',
        ],
      ],
    },
    {
      name: 'folder of a new segment not synced',
      edits: [['storage/log/group-writer.js', '        await this.#files.syncFolder(this.#folder);', '']],
    },
    {
      name: 'term not durable before use',
      edits: [['storage/log/partition-log.js', 'await this.keeper.store({ term });', 'this.keeper.change({ term });']],
    },
    {
      name: 'no dedupe',
      edits: [
        [
          'roles/broker/partitions/producer-table.js',
          'if (batch.baseSequence === last.lastSequence + 1)',
          'if (batch.baseSequence >= 0)',
        ],
      ],
    },
  ],
};
