import { historyValuesBytesMax } from '../../../../src/model/history-limits.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { RunPieces } from '../../../../src/roles/scheduler/history/run-pieces.js';
import type { ShardDriver } from '../../../../src/roles/scheduler/shard/shard-driver.js';
import type { StoredRecord } from '../../../../src/storage/batch/record.js';
import t from '../../../support/tap.js';

const value = new Uint8Array(64 * 1024);
const step = { kind: taskd.StepKind.STEP_KIND_RESULT, name: 'step', value };
const record = { type: taskd.RecordType.RUN_STEP, value: taskd.RunStep.encode({ step }).finish() } as StoredRecord;
const driver = { shard: 3, core: { calls: { open: new Map() } } } as unknown as ShardDriver;

/** Encodes a run with a large result, and with a step for each record. */
async function piecesOf(records: (StoredRecord | undefined)[]) {
  const builder = new RunPieces(driver, 7, { arguments: new Uint8Array(0), result: value, error: '', replayOf: null });
  const entries = records.map((_, i) => ({ at: 10 + i, closes: -1, appendMs: 1 }));
  await builder.addTimeline({ entries, inbox: [], attempts: [], isForgotten: false }, async () => records.shift());
  const { pieces, count } = builder.finish();
  return { count, pieces: pieces.map((piece) => taskd.RunDetail.decode(piece)) };
}

t.test('the steps beyond the limit stay, and say that their values are left out', async (t) => {
  const fitting = historyValuesBytesMax / value.length;
  const { count, pieces } = await piecesOf(Array(fitting + 50).fill(record));
  const steps = pieces.flatMap(({ entries }) => entries.map(({ step }) => step as taskd.Step));
  t.same([count, steps.length], [pieces.length, fitting + 50]);
  const [kept, cut] = [steps[fitting - 5]!, steps[fitting + 5]!];
  t.same([kept.value.length, kept.error, cut.name, cut.value.length], [value.length, '', 'step', 0]);
  t.match(cut.error, /first 32 MiB/);
});

t.test('an unreadable step counts as a missing piece, and the result stays', async (t) => {
  const { count, pieces } = await piecesOf([record, undefined, record]);
  t.same([count, pieces.length, pieces[0]!.result.length], [2, 1, value.length]);
});
