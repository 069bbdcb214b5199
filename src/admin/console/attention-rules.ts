/** Decides what the overview lists under "Needs attention". The manual's page on the console states these rules. */

import { isBlocked } from '../../model/processor-figures.js';
import type { Alarm, Budget, ProcessorStats } from './generated/api.js';

const longWaitMs = 30_000;
const largeBacklog = 1_000;
/** Without earlier durations, a processor is slow if it takes this long, and this many times as long as the others. */
const slowMs = 1_000;
const slowFactor = 10;

export type AppBudget = Budget & { readonly app: string };

export interface Facts {
  readonly processors: readonly ProcessorStats[];
  readonly budgets: readonly AppBudget[];
  readonly alarms: readonly Alarm[];
}

/** The ready runs of a processor, or of a whole app. */
export interface Backlog {
  readonly app: string;
  readonly processor?: string;
  readonly ready: number;
  readonly waitMs: number;
}

export type Trouble = { readonly app: string; readonly backlog?: Backlog | undefined } & (
  | { readonly kind: 'failing' | 'undoIncomplete' | 'unserved' | 'blocked'; readonly processor: ProcessorStats }
  | { readonly kind: 'slow'; readonly processor: ProcessorStats; readonly othersMs: number | undefined }
  | { readonly kind: 'budget'; readonly budget: Budget }
  | { readonly kind: 'backlog' }
  /** `names` is empty if all processors are paused. */
  | { readonly kind: 'paused'; readonly names: readonly string[] }
  /** Alarms of one kind and origin, newest first. */
  | { readonly kind: 'alarm'; readonly alarms: readonly Alarm[] }
);

const order = ['failing', 'undoIncomplete', 'unserved', 'blocked', 'slow', 'budget', 'backlog', 'paused'];

/** Most urgent first. The order doesn't depend on the numbers, so rows stay in place. */
export function troublesOf({ processors, budgets, alarms }: Facts): Trouble[] {
  const troubles = groups(processors, ({ app }) => app)
    .flatMap((own) => troublesOfApp(own, budgets))
    .sort((a, b) => order.indexOf(a.kind) - order.indexOf(b.kind));
  const untold = alarms.filter((alarm) => !troubles.some((trouble) => covers(trouble, alarm)));
  const alike = groups(untold, ({ kind, app, job, processor }) => JSON.stringify([kind, app, job ?? processor]));
  return [...troubles, ...alike.map((alarms): Trouble => ({ kind: 'alarm', app: alarms[0]!.app, alarms }))];
}

function troublesOfApp(all: readonly ProcessorStats[], budgets: readonly AppBudget[]): Trouble[] {
  const { app } = all[0]!;
  const troubles: Trouble[] = [];
  /** The processors whose backlog has no cause of their own. */
  const behind: ProcessorStats[] = [];
  for (const processor of all) {
    const { isFailing, isPaused, isUnserved, isSlower, duration } = processor;
    if (isFailing) troubles.push({ kind: 'failing', app, processor });
    if (processor.undoIncomplete) troubles.push({ kind: 'undoIncomplete', app, processor });
    if (isPaused) continue;
    const backlog = isBehind(processor) ? backlogOf(processor) : undefined;
    const othersMs = backlog && typicalMs(all.filter((other) => other !== processor));
    const isOutlier = othersMs !== undefined && (duration?.p50Ms ?? 0) >= Math.max(slowMs, slowFactor * othersMs);
    if (isUnserved) troubles.push({ kind: 'unserved', app, processor, backlog: backlogOf(processor) });
    else if (isBlocked(processor)) troubles.push({ kind: 'blocked', app, processor, backlog: backlogOf(processor) });
    else if (isSlower || isOutlier) troubles.push({ kind: 'slow', app, processor, othersMs, backlog });
    else if (backlog) behind.push(processor);
  }

  const backlog = behind.length > 1 ? backlogOfApp(all) : behind[0] && backlogOf(behind[0]);
  const exhausted = budgets.filter((budget) => budget.app === app && budget.isExhausted);
  const cause = exhausted.find(({ waiting }) => 2 * waiting >= readyOf(behind));
  for (const budget of exhausted) troubles.push({ kind: 'budget', app, budget, ...(budget === cause && { backlog }) });
  if (backlog && !cause) troubles.push({ kind: 'backlog', app, backlog });

  const names = all.filter(({ isPaused }) => isPaused).map(({ name }) => name);
  if (names.length > 0) troubles.push({ kind: 'paused', app, names: names.length < all.length ? names : [] });
  return troubles;
}

const waitMsOf = ({ oldestReadyMs, oldestHeldMs = 0 }: ProcessorStats): number =>
  Math.max(oldestReadyMs ?? 0, oldestHeldMs);
const readyOf = (processors: readonly ProcessorStats[]): number =>
  processors.reduce((sum, { ready }) => sum + ready, 0);

function isBehind(processor: ProcessorStats): boolean {
  const { ready, attemptsPerSecond } = processor;
  const isLarge = ready >= Math.max(largeBacklog, (attemptsPerSecond * longWaitMs) / 1_000);
  return isLarge || (ready > 0 && waitMsOf(processor) >= longWaitMs);
}

const backlogOf = (processor: ProcessorStats): Backlog => ({ ...backlogOfApp([processor]), processor: processor.name });

function backlogOfApp(processors: readonly ProcessorStats[]): Backlog {
  const waitMs = Math.max(0, ...processors.filter(({ ready }) => ready > 0).map(waitMsOf));
  return { app: processors[0]!.app, ready: readyOf(processors), waitMs };
}

/** The median of the processors' median durations. */
function typicalMs(processors: readonly ProcessorStats[]): number | undefined {
  const sorted = processors.flatMap(({ duration }) => duration?.p50Ms ?? []).sort((a, b) => a - b);
  return sorted[(sorted.length - 1) >> 1];
}

/** True if the trouble's row already says what the alarm does. */
function covers(trouble: Trouble, { kind, app, processor }: Alarm): boolean {
  if (trouble.app !== app) return false;
  if (kind === 'queueLength' || kind === 'queueAge') return trouble.backlog !== undefined;
  if (kind === 'paused') return trouble.kind === 'paused';
  if (kind === 'undoIncomplete') return trouble.kind === kind && trouble.processor.name === processor;
  if (kind === 'noWorker') return trouble.kind === 'unserved' && trouble.processor.name === processor;
  return (kind === 'failing' || kind === 'dead') && trouble.kind === 'failing' && trouble.processor.name === processor;
}

function groups<T>(all: readonly T[], keyOf: (each: T) => string): T[][] {
  const found = new Map<string, T[]>();
  for (const each of all) found.get(keyOf(each))?.push(each) ?? found.set(keyOf(each), [each]);
  return [...found.values()];
}
