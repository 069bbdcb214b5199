import { BoundedMap } from '../base/bounded-map.js';
import { ErrorCode, TaskdError } from '../base/errors.js';
import { daysFromCivil } from './civil-date.js';

/** A period in which a zone's offset from UTC is constant. Neighbouring segments may have the same offset. */
export interface ZoneSegment {
  /** Start of the segment (inclusive), in Unix seconds. */
  readonly startSec: number;
  /** End of the segment (exclusive), in Unix seconds. */
  readonly endSec: number;
  /** Wall time = UTC + offset. */
  readonly offsetSec: number;
}

/** A time zone. Gives the offset from UTC at any instant. */
export interface Zone {
  /** Returns the segment that contains this instant. To get the next segment, pass the `endSec` of this one. */
  segmentAt(sec: number): ZoneSegment;
}

/** No zone was ever further from UTC than this. */
export const offsetSecMax: number = 16 * 3_600;

const daySec = 86_400;
/** Time is divided into blocks of this length. All segments of a block are computed and cached together. */
const blockSec = 366 * daySec;
/**
 * Interval at which a zone's offset is sampled to find its changes. Two changes within one interval could be missed,
 * but since 1970 no two changes were less than 6 days apart.
 */
const sampleSec = 3 * daySec;
const blocksMax = 256;
const zonesMax = 1_024;

const zones = new BoundedMap<string, ZoneOffsets>(zonesMax, 'clear');

/**
 * The UTC offsets of one zone of the IANA database. They come from `Intl`, so they depend on the ICU data of the
 * running Node.js. They are computed on demand, one block (`blockSec`) at a time, and cached. Computing a block takes
 * about a millisecond.
 *
 * `Temporal` could list a zone's changes directly, but some builds of Node.js 26 lack it, including the one that the
 * server wheel installs. It also refuses names that jobs of the dialect `format-1` may have, such as `CST`.
 */
export class ZoneOffsets implements Zone {
  /** The name that `Intl` uses for the zone. If an alias was passed to `of`, this name differs from it. */
  readonly intlName: string;
  readonly #format: Intl.DateTimeFormat;
  readonly #blocks = new BoundedMap<number, ZoneSegment[]>(blocksMax, 'clear');

  private constructor(format: Intl.DateTimeFormat) {
    this.#format = format;
    this.intlName = format.resolvedOptions().timeZone;
  }

  /**
   * Returns the zone with this name, or throws INVALID if `Intl` doesn't know the name. Besides IANA names, `Intl`
   * accepts short names such as `CST`.
   */
  static of(name: string): ZoneOffsets {
    const known = zones.get(name);
    if (known !== undefined) return known;
    let format: Intl.DateTimeFormat;
    try {
      format = new Intl.DateTimeFormat('en-US', {
        timeZone: name,
        calendar: 'gregory',
        numberingSystem: 'latn',
        hourCycle: 'h23',
        year: 'numeric',
        month: 'numeric',
        day: 'numeric',
        hour: 'numeric',
        minute: 'numeric',
        second: 'numeric',
      });
    } catch {
      throw new TaskdError(
        ErrorCode.INVALID,
        `zone "${name.slice(0, 64)}" is not known; use an IANA name such as Europe/Berlin, or UTC`,
      );
    }
    const zone = new ZoneOffsets(format);
    zones.set(name, zone);
    return zone;
  }

  segmentAt(sec: number): ZoneSegment {
    const number = Math.floor(sec / blockSec);
    let block = this.#blocks.get(number);
    if (block === undefined) {
      block = this.#find(number * blockSec);
      this.#blocks.set(number, block);
    }
    let i = 0;
    while (sec >= block[i]!.endSec) i++;
    return block[i]!;
  }

  #find(blockStart: number): ZoneSegment[] {
    const segments: ZoneSegment[] = [];
    const blockEnd = blockStart + blockSec;
    let startSec = blockStart;
    let offsetSec = this.#offsetAt(blockStart);
    for (let from = blockStart; from < blockEnd;) {
      const to = Math.min(from + sampleSec, blockEnd);
      if (this.#offsetAt(to) === offsetSec) {
        from = to;
        continue;
      }
      // The change lies in (from, to]. Binary search for the exact second.
      let before = from;
      let after = to;
      while (after - before > 1) {
        const middle = Math.floor((before + after) / 2);
        if (this.#offsetAt(middle) === offsetSec) before = middle;
        else after = middle;
      }
      if (after === blockEnd) break;
      segments.push({ startSec, endSec: after, offsetSec });
      startSec = from = after;
      offsetSec = this.#offsetAt(after);
    }
    segments.push({ startSec, endSec: blockEnd, offsetSec });
    return segments;
  }

  #offsetAt(sec: number): number {
    let year = 0;
    let month = 0;
    let day = 0;
    let time = 0;
    for (const part of this.#format.formatToParts(sec * 1_000)) {
      if (part.type === 'year') year = Number(part.value);
      else if (part.type === 'month') month = Number(part.value);
      else if (part.type === 'day') day = Number(part.value);
      else if (part.type === 'hour') time += Number(part.value) * 3_600;
      else if (part.type === 'minute') time += Number(part.value) * 60;
      else if (part.type === 'second') time += Number(part.value);
    }
    return daysFromCivil(year, month, day) * daySec + time - sec;
  }
}
