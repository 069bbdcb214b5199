/** Apps and their idempotency keys in checkpoints. */
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { Calendar } from '../../../../timer/calendar.js';
import type { RawEntry, Section } from '../formats/section.js';
import { Budget } from '../tables/apps/budget.js';
import { IncompleteUndos } from '../tables/apps/incomplete-undos.js';
import { Pauses } from '../tables/apps/pauses.js';
import type { App } from '../tables/apps/ready-queue.js';
import type { FrozenSection } from '../tables/runs/frozen-section.js';
import type { Tables } from '../tables/shard-state.js';
import { decodeKeys } from '../tables/submissions/idempotency-keys.js';
import { OutboxKeys } from '../tables/submissions/outbox-keys.js';

/** The counters. In `App`, their names end with "Total". */
const totals = [
  'submitted',
  'succeeded',
  'failedAttempts',
  'lost',
  'cancelled',
  'expired',
  'replayed',
  'ended',
] as const;

export function appSection({ queues, logClock }: Tables<'queues' | 'logClock'>): Section<taskd.SavedApp.$Properties> {
  return {
    *saved() {
      for (const app of queues.apps.values()) yield savedApp(app, logClock.nowMs);
    },
    sizeOf: ({ calendars, budgets, pauses }) =>
      1 + 32 * (calendars?.length ?? 0) + (budgets?.length ?? 0) + (pauses?.workers?.length ?? 0),
    restore: (saved: taskd.SavedApp) => restoreApp(queues.app(saved.id), saved),
  };
}

export function idempotencyKeySection(
  state: Tables<'queues' | 'relations' | 'idempotencyKeysOf'>,
): FrozenSection<taskd.SavedIdempotencyKeys.$Properties, RawEntry> {
  const { queues } = state;
  return {
    frozen(freeze) {
      const store = state.relations.keys.frozen(freeze);
      const lists = Array.from(queues.apps.values(), ({ id, idempotencyKeys }) => idempotencyKeys?.saved(id, store));
      return {
        *saved() {
          for (const list of lists) yield* list ?? [];
        },
      };
    },
    restore({ bytes }) {
      const saved = decodeKeys(bytes);
      state.idempotencyKeysOf(queues.app(saved.message.appId)).restore(saved);
    },
    restored: () => state.relations.keys.table.index(),
    *loaded() {
      for (const { idempotencyKeys } of queues.apps.values()) if (idempotencyKeys) yield* idempotencyKeys.loaded();
    },
    weight: () => [...queues.apps.values()].reduce((sum, app) => sum + (app.idempotencyKeys?.size ?? 0), 0),
    partEntriesMax: 1,
  };
}

function savedApp(app: App, nowMs: number): taskd.SavedApp.$Properties {
  return {
    id: app.id,
    ...Object.fromEntries(totals.map((name) => [name, app[`${name}Total`]])),
    limits: app.limits ? { appId: app.id, ...app.limits } : null,
    limitsVersion: app.limits?.version || null,
    limitedAt: app.limitedAt || null,
    pauses: app.pauses?.saved() ?? null,
    window: app.window.saved(''),
    outbox: app.outboxKeys?.saved() ?? null,
    calendars: Array.from(app.calendars, ([name, calendar]) => ({
      name,
      ...calendar.lists(),
      version: calendar.version || null,
    })),
    budgets: Array.from(app.budgets.values(), (budget) => budget.saved(nowMs)),
    throttled: app.throttledTotal || null,
    refusals: app.refusals ?? null,
    incompleteUndos: app.incompleteUndos?.saved() ?? null,
    isDeleted: app.isDeleted,
    retention: app.retention ?? null,
    retentionVersion: app.retention?.version || null,
  };
}

function restoreApp(app: App, saved: taskd.SavedApp): void {
  if (saved.outbox != null) app.outboxKeys = OutboxKeys.restored(saved.outbox as taskd.SavedOutbox);
  for (const name of totals) app[`${name}Total`] = saved[name];
  if (saved.limits != null) {
    const { concurrency, rate = null } = saved.limits as taskd.AppLimits;
    app.limits = { concurrency, rate, version: saved.limitsVersion ?? 0 };
  }
  app.limitedAt = saved.limitedAt ?? 0;
  if (saved.pauses != null) app.pauses = Pauses.restored(saved.pauses as taskd.PauseState);
  app.window.restore(saved.window as taskd.SavedWindow);
  if (saved.calendars.length > 0)
    app.calendars = new Map(saved.calendars.map((calendar) => [calendar.name!, new Calendar(calendar)]));
  for (const budget of saved.budgets as taskd.SavedBudget[]) app.budgets.set(budget.name, Budget.restored(budget));
  app.throttledTotal = saved.throttled;
  app.refusals = (saved.refusals as taskd.SavedRefusals | null) ?? undefined;
  if (saved.incompleteUndos != null)
    app.incompleteUndos = IncompleteUndos.restored(saved.incompleteUndos as taskd.SavedIncompleteUndos);
  app.isDeleted = saved.isDeleted;
  if (saved.retention != null) {
    const { succeededMs, failedMs } = saved.retention as taskd.Retention;
    app.retention = { succeededMs, failedMs, version: saved.retentionVersion ?? 0 };
  }
}
