import type { MutantList } from './mutant.js';

/** The rules by which schedulers take over from each other. */
export const takeoverMutants: MutantList = {
  subject: 'takeover',
  simulation: 'takeover',
  seeds: 40,
  mutants: [
    {
      name: 'a shard is taken from an owner that is silent',
      edits: [
        [
          'roles/scheduler/shard/shard-driver.js',
          'if (isMine !== undefined)',
          'if (isMine !== undefined && owner === undefined)',
        ],
      ],
    },
    {
      name: 'after a failed append, an owner acquires its shard again',
      seeds: 200,
      edits: [
        [
          'roles/scheduler/shard/shard-driver.js',
          `        this.core.abandon();
        this.#loseShard('reading');`,
          '',
        ],
      ],
    },
    {
      name: 'decisions of an earlier owner have no effect',
      edits: [
        ['roles/scheduler/core/replay/records/lease-records.js', 'fields.epoch !== state.ownership.epoch', 'false'],
        ['roles/scheduler/core/replay/replayer.js', 'message.epoch !== this.#state.ownership.epoch', 'false'],
      ],
    },
    {
      name: 'an Acquire needs a higher generation',
      edits: [
        [
          'roles/scheduler/core/replay/records/shard-records.js',
          'message.generation !== ownership.generation + 1',
          'false',
        ],
      ],
    },
    {
      name: 'after a takeover, leases have their full time again',
      edits: [
        [
          'roles/scheduler/core/owner/dispatch/lease-ends.js',
          'this.#expireList(unclaimed, owner.activeSinceMs)',
          'this.#expireList(unclaimed, -1e9)',
        ],
        [
          'roles/scheduler/core/owner/dispatch/lease-ends.js',
          'set(0, this.#owner.monoMs + leaseMs)',
          'set(0, this.#owner.monoMs)',
        ],
      ],
    },
  ],
};
