/**
 * Lists the delayed records of a topic. The levels have no index, so this reads the waiting records of all topics that
 * share a queue with it. Only one page is kept in memory.
 */
import { type DelayedId, delayedIdText } from '../../../model/delay-level.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { type Backlog, eachDelayed, originOf, placeOf } from '../delay/delayed-record.js';
import type { PeekReader } from './peek-reader.js';
import { contentOf } from './peeked-record.js';

const readBytes = 256 * 1024;

const compare = (a: DelayedId, b: DelayedId): number =>
  a.deliverAtMs - b.deliverAtMs || a.partition - b.partition || a.level - b.level || a.offset - b.offset;

/** Returns the first `countMax` records after `after`, in the order of their due times. */
export async function delayedRecords(
  reader: PeekReader,
  backlogs: readonly Backlog[],
  targetTopicId: number,
  { countMax, after }: { readonly countMax: number; readonly after: DelayedId | undefined },
): Promise<taskd.PeekResponse.$Properties> {
  const page: { readonly id: DelayedId; readonly record: taskd.PeekedRecord.$Properties }[] = [];
  let total = 0;
  let more = false;
  for (const { level, partition, from, to, holds, isCancelled } of backlogs) {
    for (let next = from; next < to;) {
      const stretch = await reader.read(partition, next, readBytes);
      if (stretch === undefined) break;
      for (const batch of stretch.batches) {
        if (batch.header.baseOffset >= to) break;
        eachDelayed(batch, from, (delayed) => {
          const { deliverAtMs, targetPartition } = delayed.record;
          if (delayed.record.targetTopicId !== targetTopicId || !holds(delayed, batch.header.appendTimestamp)) return;
          const origin = delayed.record.origin || originOf(level, delayed.offset);
          if (isCancelled(origin, targetTopicId)) return;
          const id = { ...placeOf(origin), partition: partition.partition, deliverAtMs, targetTopicId };
          const at = page.findLastIndex((kept) => compare(kept.id, id) <= 0) + 1;
          // After a restart, a mover repeats its last moves. Until then, those records are in two levels.
          if (at > 0 && compare(page[at - 1]!.id, id) === 0) return;
          total++;
          if (after !== undefined && compare(id, after) <= 0) return;
          more ||= page.length === countMax;
          if (at === countMax) return;
          const place = { partition: targetPartition, timeMs: deliverAtMs, delayedId: delayedIdText(id) };
          page.splice(at, 0, { id, record: { ...contentOf(delayed.record), ...place } });
          if (page.length > countMax) page.pop();
        });
      }
      next = stretch.to;
    }
  }
  return { records: page.map(({ record }) => record), total, more };
}
