/** Checks that the appends to each partition are linearizable. It uses only what clients have seen. */

/** One call of `send`. Each value is sent once. All times are from the same clock. */
export interface Append {
  readonly partition: number;
  readonly value: string;
  readonly beganMs: number;
  endedMs: number;
  /** The acknowledged offset. 'unknown': the record may have been stored. 'refused': it must not have been. */
  outcome: number | 'unknown' | 'refused';
}

export interface Read {
  readonly partition: number;
  readonly offset: number;
  readonly value: string;
}

export interface History {
  readonly appends: readonly Append[];
  /** What readers saw while the appends were made. They may see a record twice, or stop early. */
  readonly reads: readonly Read[];
  /** The whole log, read once after all appends have ended. */
  readonly log: readonly Read[];
}

export interface Fault {
  readonly kind: 'lost' | 'doubled' | 'shared offset' | 'reordered' | 'invented' | 'reads differ';
  readonly text: string;
}

const placeOf = ({ partition, offset }: Pick<Read, 'partition' | 'offset'>): string => `${partition}/${offset}`;

export function checkHistory({ appends, reads, log }: History): Fault[] {
  const faults: Fault[] = [];
  const sent = new Map(appends.map((append) => [append.value, append]));
  const valueAt = new Map<string, string>();
  const offsets = new Map<string, number>();
  for (const read of log) {
    const { value, partition, offset } = read;
    const append = sent.get(value);
    const text = `${value} at ${placeOf(read)}`;
    if (append?.partition !== partition || append.outcome === 'refused') faults.push({ kind: 'invented', text });
    if (offsets.has(value)) faults.push({ kind: 'doubled', text });
    else offsets.set(value, offset);
    if (valueAt.has(placeOf(read))) faults.push({ kind: 'shared offset', text });
    valueAt.set(placeOf(read), value);
  }
  const acknowledged = new Set<string>();
  for (const { partition, value, outcome } of appends) {
    if (typeof outcome !== 'number') continue;
    const place = placeOf({ partition, offset: outcome });
    const text = `${value}, acknowledged at ${place}`;
    if (acknowledged.has(place)) faults.push({ kind: 'shared offset', text });
    acknowledged.add(place);
    if (valueAt.get(place) !== value) faults.push({ kind: 'lost', text });
  }
  for (const read of reads) {
    const final = valueAt.get(placeOf(read));
    if (final !== read.value)
      faults.push({ kind: 'reads differ', text: `${placeOf(read)}: ${read.value}, then ${final}` });
  }
  return [...faults, ...reordered(appends, offsets)];
}

/** Finds records that are stored after a record whose append began only when they were acknowledged already. */
function reordered(appends: readonly Append[], offsets: ReadonlyMap<string, number>): Fault[] {
  const faults: Fault[] = [];
  const stored = appends.filter(({ value }) => offsets.has(value));
  stored.sort((a, b) => offsets.get(a.value)! - offsets.get(b.value)!);
  /** For each partition, the append that began last among those at lower offsets. */
  const latest = new Map<number, Append>();
  for (const append of stored) {
    const before = latest.get(append.partition);
    // An append with an unknown outcome may take effect at any later time.
    if (before !== undefined && typeof append.outcome === 'number' && append.endedMs < before.beganMs) {
      faults.push({ kind: 'reordered', text: `${append.value} is stored after ${before.value}` });
    }
    if (before === undefined || append.beganMs > before.beganMs) latest.set(append.partition, append);
  }
  return faults;
}
