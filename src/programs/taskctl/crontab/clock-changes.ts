/** Finds the changes of a time zone's UTC offset in the next two years, such as daylight saving time. */
import { readZone } from '../../../timer/zone-names.js';

const aheadSec = 2 * 366 * 86_400;

/** From `startSec` on, the zone is `offsetSec` ahead of UTC. */
interface Period {
  readonly startSec: number;
  readonly offsetSec: number;
}

function periodsOf(name: string, nowMs: number): Period[] {
  const { zone } = readZone(name);
  const nowSec = Math.floor(nowMs / 1_000);
  const periods: Period[] = [];
  for (let startSec = nowSec; startSec < nowSec + aheadSec;) {
    const { offsetSec, endSec } = zone.segmentAt(startSec);
    if (offsetSec !== periods.at(-1)?.offsetSec) periods.push({ startSec, offsetSec });
    startSec = endSec;
  }
  return periods;
}

/**
 * Returns the hours of the day (0 to 23) that are fully or partly skipped or repeated when the clocks change. Covers
 * the next two years. For example, in Europe/Berlin this is the hour from 02:00 to 03:00, returned as 2.
 */
export function changingHours(zone: string, nowMs: number): number[] {
  const periods = periodsOf(zone, nowMs);
  return periods.slice(1).flatMap(({ startSec, offsetSec }, at) => {
    const walls = [startSec + offsetSec, startSec + periods[at]!.offsetSec];
    const [from, to] = [Math.floor(Math.min(...walls) / 3_600), Math.ceil(Math.max(...walls) / 3_600)];
    return Array.from({ length: to - from }, (_, hour) => (from + hour) % 24);
  });
}

/** True if both zones show the same time throughout the next two years, as Europe/Berlin and Europe/Paris do. */
export function haveSameClocks(one: string, other: string, nowMs: number): boolean {
  return JSON.stringify(periodsOf(one, nowMs)) === JSON.stringify(periodsOf(other, nowMs));
}
