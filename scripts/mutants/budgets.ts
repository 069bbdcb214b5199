import type { Edit, MutantList } from './mutant.js';

const core = 'roles/scheduler/core';
const budget = `${core}/tables/apps/budget.js`;
const checkpoints = `${core}/checkpoints/checkpoints.js`;
const runLines = `${core}/tables/relations/run-lines.js`;
const leasing = `${core}/replay/runs/run-leases.js`;
const outputs = 'model/output-ledger.js';
const readyQueue = `${core}/tables/apps/ready-queue.js`;
const rivals = `${core}/derived/rivals.js`;
const cancelRivals = `${core}/replay/creation/cancel-rivals.js`;
const savedRuns = `${core}/checkpoints/saved-runs.js`;
const stops = `${core}/owner/holds/stops.js`;
const throttleTimers = `${core}/owner/runs/throttle-timers.js`;
const throttles = `${core}/tables/budgets/throttles.js`;
const turnLine = `${core}/owner/budgets/turn-line.js`;

export const orderMutants: MutantList = {
  subject: 'order',
  simulation: 'budgets-order',
  seeds: 60,
  mutants: [
    {
      name: 'an ordered run waits for the earlier ones',
      edits: [[runLines, 'policy.ordered && this.#ordered.previous(row) !== 0', 'false']],
    },
    {
      name: 'an end frees the key',
      edits: [[`${core}/replay/runs/run-ends.js`, 'this.#waiting.leaveLines(row);', ';']],
    },
    {
      name: 'a checkpoint restores the lines',
      edits: [[runLines, 'runs.isLive(row) && !runs.hasFlag(row, Flag.INVALID)', 'false']],
    },
    { name: 'cancel-previous cancels', edits: [[cancelRivals, 'machine.stops.cancelled(run, offset, appendMs);', '']] },
    {
      name: 'a new run waits until those that it has cancelled have stopped',
      edits: [[runLines, 'policy.overlap !== 0 && this.#rivals.previous(row) !== 0', 'false']],
    },
    { name: 'skip creates no run', edits: [[rivals, 'if (!isCancelled(state, row))', 'if (false)']] },
  ],
};

export const budgetMutants: MutantList = {
  subject: 'budgets',
  simulation: 'budgets-limits',
  seeds: 60,
  mutants: [
    {
      name: 'a rate adds up costs',
      edits: [[budget, 'kept.rate + rateCost > rate.count', 'kept.rate + 1 > rate.count']],
    },
    {
      name: 'a concurrency adds up costs',
      edits: [[budget, 'kept.concurrency + cost > concurrency', 'kept.concurrency + 1 > concurrency']],
    },
    {
      name: 'a lease counts before it is stored',
      edits: [[`${core}/owner/budgets/grants.js`, 'this.#pending.set(runs.id.get(row), charges);', 'return charges;']],
    },
    {
      name: 'an ended lease gives its cost back',
      edits: [[leasing, 'this.#state.budgets.leaseEnded(row, isUnstarted);', '']],
    },
    {
      name: 'a new owner knows what is spent',
      edits: [
        [
          `${core}/tables/apps/holding.js`,
          'this.#phase = phase;',
          "this.#phase = phase === 'unknown' ? 'started' : phase;",
        ],
      ],
    },
    { name: 'a checkpoint has what is spent', edits: [[budget, 'this.window.restore(saved);', '']] },
    {
      name: 'a run needs all its budgets',
      edits: [[turnLine, 'return charges.every(', 'return charges.length === 0 || charges.some(']],
    },
  ],
};

/** The world `budgets` rarely loads a checkpoint while a lease fills a budget. */
export const savedBudgetMutants: MutantList = {
  subject: 'budgets',
  simulation: 'budgets-tests',
  seeds: 1,
  mutants: [{ name: 'a checkpoint has what is in use', edits: [[savedRuns, 'state.budgets.restored(row);', '']] }],
};

export const turnMutants: MutantList = {
  subject: 'turns',
  simulation: 'budgets-turns',
  seeds: 20,
  mutants: [
    {
      name: 'cheap runs do not pass the run whose turn it is',
      edits: [
        [turnLine, 'this.#keep(turn.keeps, 1);', ''],
        [turnLine, 'this.#keep(turn.keeps, -1);', ''],
      ],
    },
    {
      name: 'a run with two budgets does not starve',
      edits: [[turnLine, 'if (keepMs >= waitMs)', 'if (false)']],
    },
    { name: 'keys take turns at a budget', edits: [[readyQueue, 'line.listed >= this.#shareOf(row)', 'false']] },
  ],
};

/** The owner also checks each lease that it has read back, and returns it if a throttle holds its run. */
const unchecked: Edit = [`${core}/owner/dispatch/leases.js`, 'this.#state.throttles.holds(row) || ', ''];

export const throttleMutants: MutantList = {
  subject: 'throttles',
  simulation: 'budgets-throttles',
  seeds: 60,
  mutants: [
    {
      name: 'a throttle uses no attempt',
      edits: [[`${core}/replay/runs/run-machine.js`, 'return isThrottled &&', 'return false &&']],
    },
    { name: 'a budget is held', edits: [[stops, 'throttles.budget.has(name)', 'false'], unchecked] },
    {
      name: 'a key is held',
      edits: [[stops, 'throttles.mayLease(row)', 'true'], unchecked],
    },
    {
      name: 'a processor is held',
      edits: [[stops, 'throttles.processor.has(processor)', 'false'], unchecked],
    },
    {
      name: 'a throttle ends',
      edits: [[throttleTimers, 'this.#decisions.add(', 'void (']],
    },
    {
      name: 'a shorter throttle does not end a longer one',
      edits: [[throttleTimers, 'Math.max(this.#ends.dueMs(id) ?? 0, ', 'Math.max(']],
    },
    { name: 'a new owner keeps a throttle', edits: [[throttleTimers, 'throttle.sinceMs, throttle.untilMs', '0, 0']] },
    { name: 'a checkpoint has the throttles', edits: [[checkpoints, 'throttles: state.throttles,', '']] },
    { name: 'prefetched runs are taken back', edits: [[throttles, 'observer?.recalls.throttled(throttle);', ';']] },
    {
      name: 'the worker that threw starts none',
      edits: [['worker/attempts/throttles.js', 'names.some((name) => this.#isPending(name))', 'false']],
    },
    {
      name: 'a throttle does not wait for the step beside it',
      edits: [[throttles, 'return isLeased && this.reported(', 'return false && this.reported(']],
    },
    {
      name: 'all shards of a split app are held',
      edits: [['roles/scheduler/shard-set.js', 'throttles.turn(driver);', ';']],
    },
  ],
};

const batchCall = 'worker/processors/batch-call.js';

export const batchMutants: MutantList = {
  subject: 'batches',
  simulation: 'budgets-batches',
  seeds: 60,
  mutants: [
    {
      name: 'each run gets its own entry',
      edits: [[batchCall, ': list[index])', ': list[0])']],
    },
    {
      name: 'an error in the list fails only its run',
      edits: [[batchCall, ': list[index])', ': list.find(isError) ?? list[index])']],
    },
    {
      name: 'a batch has at most its size',
      edits: [['worker/batch-queue.js', 'batch.leases.add(lease).size >= size', 'batch.leases.add(lease).size > size']],
    },
  ],
};

export const outputMutants: MutantList = {
  subject: 'output',
  simulation: 'budgets-output',
  seeds: 60,
  mutants: [
    { name: 'a value that is sent again is stored once', edits: [[outputs, 'values.slice(taken - from)', 'values']] },
    {
      name: 'a watch goes on behind its cursor',
      edits: [['roles/scheduler/output/output-page.js', 'values.slice(this.index - index, ', 'values.slice(0, ']],
    },
    {
      name: 'output is stored before the end',
      edits: [['worker/attempts/attempt.js', 'cleaned : this.output.close(cleaned)', 'cleaned : cleaned']],
    },
    {
      name: 'output is stored before its step',
      edits: [['worker/steps/session-steps.js', 'lease.attempt.output &&', 'undefined &&']],
    },
    { name: 'a resumption repeats none', edits: [[outputs, 'record.leaseOutside < this.#outside', 'false']] },
    { name: 'a new lease discards what is open', edits: [[leasing, 'this.#state.outputs.leased(row);', '']] },
    {
      name: 'a failed try of a step is discarded',
      edits: [[outputs, 'this.#discard(ended.passage);', ';']],
    },
    { name: 'a checkpoint has the positions', edits: [[checkpoints, 'outputs: state.outputs,', '']] },
    {
      name: 'a watch yields all output before the end',
      edits: [
        [
          'client/jobs/run-watch.js',
          'finalStates.has(run.state) ? output.index !== count',
          'finalStates.has(run.state) ? false',
        ],
      ],
    },
  ],
};
