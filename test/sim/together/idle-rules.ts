/** The checker of idleness: if no promise of the manual forbids a due run to start, and a worker has room, it starts. */
import { Excuses } from './excuses.js';
import type { Ledger } from './ledger.js';
import { livesOf, type RunLife, type Wait } from './waits.js';

/** Waits are judged in slices of this length. What may hold a run at any time of a slice excuses the whole slice. */
const sliceMs = 100;
/** Enough for a slow disk and network to store the end of one run, and to deliver the lease of the next. */
const idleMsMax = 800;
/** A full worker may keep a prefetched run for this long, with its place and its costs, while another worker is free. */
const prefetchMs = 1_000;

export function* checkIdleness(ledger: Ledger): Generator<string> {
  // The times of the runs can't be compared with those of the world.
  if (ledger.has('wrong clocks')) return;
  const lives = livesOf(ledger);
  const slices: Excuses[] = [];
  const sliceAt = (i: number) =>
    (slices[i] ??= new Excuses(ledger, lives, { fromMs: i * sliceMs, toMs: (i + 1) * sliceMs }));
  for (const life of lives.filter(({ run }) => run.recipe !== undefined && run.hasEnded)) {
    for (const wait of life.waits.filter(({ dueMs, toMs }) => dueMs < toMs)) yield* judge(ledger, life, wait, sliceAt);
  }
}

function* judge(ledger: Ledger, life: RunLife, wait: Wait, sliceAt: (i: number) => Excuses): Generator<string> {
  const found = new Set<string>();
  let [judgedMs, idleMs, graceMs] = [0, 0, 0];
  for (let i = Math.ceil(wait.dueMs / sliceMs); (i + 1) * sliceMs <= wait.toMs; i++) {
    const toMs = (i + 1) * sliceMs;
    const excuse = ledger.isCalm(toMs - sliceMs, toMs) ? sliceAt(i).of(life) : 'unknown';
    if (excuse !== 'unknown') judgedMs += sliceMs;
    if (excuse !== undefined) {
      found.add(excuse);
      [idleMs, graceMs] = [0, 0];
      continue;
    }
    idleMs += sliceMs;
    if (sliceAt(i).hasFullWorker(life)) graceMs = Math.min(graceMs + sliceMs, prefetchMs);
    if (idleMs <= idleMsMax + graceMs) continue;
    const { key = 'none' } = life.run.settings;
    const run = `${life.run} (key: ${key}, tenant: ${life.run.tenant ?? 'none'})`;
    yield `idleness: nothing holds ${run} from ${toMs - idleMs} to ${toMs} ms, but it waits until ${wait.toMs.toFixed(0)} ms`;
    return;
  }
  const hasGaps = found.delete('unknown') || !ledger.isCalm(wait.dueMs, wait.toMs);
  // Only a long wait needs an excuse, so only these show that the checker does its work.
  if (judgedMs > idleMsMax) {
    ledger.count('long waits judged');
    for (const excuse of found) ledger.count(`long waits for ${excuse}`);
  } else ledger.count(hasGaps ? 'waits not judged' : 'short waits judged');
}
