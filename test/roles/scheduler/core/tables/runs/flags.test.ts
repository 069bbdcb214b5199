import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { root } from '../../../../../../scripts/support/programs.js';
import { Flag, Place, Trait } from '../../../../../../src/roles/scheduler/core/tables/runs/run-table.js';
import t from '../../../../../support/tap.js';

/** The flags that each file writes. Apart from them, only the loading of a checkpoint does. */
const writers = {
  'cancel-previous.ts': 'DELAYED',
  'compensations.ts': 'COMPENSATES',
  'debouncer.ts': 'REPLACED',
  'detached-leases.ts': 'DETACHED',
  'gates.ts': 'AT_GATE PERMIT RESTING',
  'job-turns.ts': 'CONCURRENT OCCUPIES PARKED',
  'late-starter.ts': 'TAKES_OVERLAP TAKES_TIME',
  'part-group.ts': 'PARENT',
  'ready-queue.ts': 'ASIDE BEHIND_KEY BEHIND_VALUE TAKEN',
  'cancel-rivals.ts': 'OVERLAPPED',
  'run-creator.ts': 'BACKFILL FOLLOWS_TASK INVALID IS_REPLAY PART',
  'run-ends.ts': 'DROPPED REPLAYED',
  'run-leases.ts': 'TIMED_OUT UNBEGUN WITHDRAWN',
  'stop-writer.ts': 'FINAL_CANCEL',
  'run-waiting.ts': 'HELD',
};

t.test('each flag of a run has its own bit, and one file that writes it', async (t) => {
  const folder = join(root, 'src', 'roles', 'scheduler');
  const found: Record<string, string> = {};
  for (const path of readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((each) =>
    each.endsWith('.ts'),
  )) {
    const writes =
      readFileSync(join(folder, path), 'utf8').match(/\.(set|clear)(Flag|Trait|Place)\([^,]+,[^,)]+/g) ?? [];
    const names = new Set(writes.flatMap((write) => write.match(/[A-Z_]{4,}/g) ?? ['a variable']));
    if (names.size > 0) found[basename(path)] = [...names].sort().join(' ');
  }
  t.strictSame(found, writers);
  const names = Object.keys({ ...Flag, ...Trait, ...Place }).filter((name) => name !== 'UNLISTED');
  t.strictSame(Object.values(writers).join(' ').split(' ').sort(), names.sort());
  for (const bits of [Flag, Trait, Place]) t.equal(new Set(Object.values(bits)).size, Object.keys(bits).length);
});
