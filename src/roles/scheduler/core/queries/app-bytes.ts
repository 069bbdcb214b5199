/**
 * Estimates how much memory each app takes in a shard. The figures only compare apps, so they may be rough. What is on the
 * heap is visited, as each garbage collection does too. What is outside it is counted or sampled.
 */
import type { Tables } from '../tables/shard-state.js';

const runBytes = 130;
/** For a run with a policy, which may have a key and labels. */
const policyBytes = 100;
const keyBytes = 80;
const receiptBytes = 350;
const jobBytes = 1_500;
const dayBytes = 40;
/** For a task, a budget, a pause or a throttle. */
const settingBytes = 500;
const sampledRowsMax = 4_096;
/** Its multiples spread evenly, and follow no period that rows or keys might have. */
const goldenRatio = (Math.sqrt(5) - 1) / 2;

export type WeighedState = Tables<
  'runs' | 'queues' | 'jobs' | 'journals' | 'outputs' | 'receipts' | 'tasks' | 'accounts'
>;

/** Visits up to `countMax` of the numbers from 1 to `last`. Each stands for `weight` of them. */
export function sample(last: number, countMax: number, visit: (number: number, weight: number) => void): void {
  const count = Math.min(last, countMax);
  for (let i = 0; i < count; i++)
    visit(1 + (count === last ? i : Math.floor(((i * goldenRatio) % 1) * last)), last / count);
}

/** `heldKeyShare` is the part of the shard's idempotency keys that have not expired. */
export function addAppBytes(state: WeighedState, heldKeyShare: number, bytesByApp: Map<number, number>): void {
  const { runs, queues, jobs, journals, outputs, receipts, tasks, accounts } = state;
  const add = (appId: number, bytes: number): void => void bytesByApp.set(appId, (bytesByApp.get(appId) ?? 0) + bytes);
  for (const { id, counts, idempotencyKeys, calendars, budgets, pauses, throttles } of queues.apps.values()) {
    add(id, runBytes * counts.reduce((sum, count) => sum + count, 0));
    add(id, keyBytes * heldKeyShare * (idempotencyKeys?.size ?? 0) + receiptBytes * receipts.countOf(id));
    add(id, settingBytes * ((pauses?.names.size ?? 0) + (throttles?.size ?? 0)));
    for (const { size } of calendars.values()) add(id, dayBytes * size);
    for (const budget of budgets.values()) add(id, settingBytes * (1 + accounts.ownCount(budget)));
  }
  for (const { appId, argumentsBytes } of jobs.all()) add(appId, jobBytes + 2 * argumentsBytes);
  for (const appId of tasks.appIds())
    for (const { schema } of tasks.declaredIn(appId)) add(appId, settingBytes + schema.length);
  for (const [row, { memoryBytes }] of journals.unpacked) add(queues.of(row).app.id, memoryBytes);
  sample(runs.rowsUsed - 1, sampledRowsMax, (row, weight) => {
    if (runs.id.get(row) < 0) return;
    const packedBytes = journals.unpacked.has(row) ? 0 : journals.memoryBytesOf(row);
    const bytes = packedBytes + outputs.memoryBytesOf(row) + (runs.policy.get(row) === 0 ? 0 : policyBytes);
    add(queues.of(row).app.id, weight * bytes);
  });
}
