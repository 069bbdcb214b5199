/** The apps, budgets and runs of the world `budgets`. `npm run e2e -- budgets` uses this folder too. */

/** The workers of `calls` have few slots, so that prefetched runs wait in them. Those of `turns` always have room. */
export const apps = ['calls', 'turns'] as const;
export type App = (typeof apps)[number];

interface Limits {
  readonly per?: 'tenant';
  readonly rate?: { readonly count: number; readonly perMs: number };
  readonly concurrency?: number;
}

/** The budgets of each app. No two have the same name. */
export const budgets: Readonly<Record<App, Readonly<Record<string, Limits>>>> = {
  calls: {
    api: { rate: { count: 12, perMs: 600 }, concurrency: 5 },
    pool: { concurrency: 3 },
    // This window outlasts a restart.
    quota: { rate: { count: 6, perMs: 5_000 } },
    plan: { per: 'tenant', concurrency: 2 },
    requests: { per: 'tenant', rate: { count: 6, perMs: 2_000 } },
  },
  turns: {
    tokens: { rate: { count: 4, perMs: 160 } },
    seats: { concurrency: 3 },
  },
};

/** The arguments of a run: its settings, and what its processor must do. */
export interface Task {
  /** Grows with each submission, and is the run's result. A child has the negative number of its caller. */
  readonly number: number;
  readonly app: App;
  /** `task`, `other` and `plain` have the same code. `python` is `pay` in scripts/e2e/budgets/paying-worker.py. */
  readonly processor: 'task' | 'other' | 'plain' | 'batch' | 'talk' | 'pay' | 'python';
  readonly labels?: { readonly tenant: string };
  readonly key?: string;
  readonly ordered?: true;
  readonly overlap?: 'cancel-previous' | 'skip';
  readonly uses?: Readonly<Record<string, number>>;
  /** For `pay` and `python`, which work only in steps: what each try pays. */
  readonly stepUses?: Readonly<Record<string, number>>;
  readonly workMs: number;
  /** `fails` and `fails its batch` concern only the first attempt. */
  readonly fate?: 'fails' | 'fails its batch' | 'dies' | 'is cancelled' | undefined;
  /** Between two steps, the run sleeps, or calls a child that needs all of the budget `pool`. */
  readonly wait?: 'sleep' | 'call' | undefined;
  /** Each process throws this once for the run. With `wait`, it does so in the second step, beside a slow one. */
  readonly throttle?: { readonly ms: number; readonly name?: string } | undefined;
  /** In the app `turns`: a `flood` run is one of many cheap ones, which must not starve a `rare` one. */
  readonly role?: 'flood' | 'rare';
}

export const batchSize = 4;
/** The number of values that each part of the processor `talk` emits. */
export const wordsPerPart = 3;

/** A value of the output. */
export interface Word {
  readonly text: string;
  /** Differs between any two calls of `emit`. */
  readonly stamp: string;
  readonly lease: number;
}

export function errorText({ number }: Task): string {
  return `task ${number} has failed`;
}
