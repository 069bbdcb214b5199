import { BoundedMap } from '../base/bounded-map.js';
import { assert, isTaskdError } from '../base/errors.js';
import { CronFields } from './cron-fields.js';
import { readFormat1 } from './cron-format-1.js';
import { readCron } from './cron-reader.js';
import { refuseCron } from './cron-text.js';
import { readZone } from './zone-names.js';
import { offsetSecMax, type Zone, ZoneOffsets } from './zone-offsets.js';

/** The fire times of a cron expression in a zone. Stateless: the same call always returns the same time. */
export interface CronPlan {
  /** The first fire time strictly after `afterMs` (wall clock, milliseconds since the epoch); always a whole second. */
  next(afterMs: number): number | undefined;
}

/**
 * How an expression is read. `cron`: crontab(5) with additions, the default for new jobs. `quartz`: like Quartz and
 * XXL-JOB. `spring`: like Spring's `CronExpression`. `format-1`: the frozen rules of the first release, for jobs that
 * were stored under them.
 */
export type CronDialect = 'format-1' | 'cron' | 'quartz' | 'spring';

/** Maximum number of cached plans. The oldest is dropped first. */
const plansMax = 10_000;
/** Nothing fires after the year 9999. */
const lastSec = 253_402_300_799;

const plans = new BoundedMap<string, CronPlan>(plansMax, 'drop oldest');

/**
 * Returns the plan of a cron expression in a zone (see `readZone`; an empty zone is UTC). Throws INVALID if the
 * expression or the zone is wrong, or if the expression can never fire. The message names the field and the remedy.
 *
 * When the zone's clocks change:
 * - If second, minute and hour are numbers or lists of numbers, the expression specifies fixed times of day. Each of
 *   these times fires once a day. If the clocks go forward and skip some of these times, the job fires once for all of
 *   them, right after the jump. If the clocks go back and a time occurs twice, only its first occurrence fires.
 * - Any other expression (with `*`, a range or a step in one of these three fields) fires at every instant whose wall
 *   time matches. So `0/15 * * * *` fires in both copies of a repeated hour, and not in a skipped hour.
 */
export function planCron(expression: string, zone: string, dialect: CronDialect): CronPlan {
  const key = `${dialect}\n${zone}\n${expression}`;
  const known = plans.get(key);
  if (known !== undefined) return known;
  const offsets = dialect === 'format-1' ? ZoneOffsets.of(zone === '' ? 'UTC' : zone) : readZone(zone).zone;
  const fields = compile(expression, dialect);
  const plan = fields.isFixedTime ? new TimesOfDayPlan(fields, offsets) : new EveryMatchPlan(fields, offsets);
  plans.set(key, plan);
  return plan;
}

function compile(expression: string, dialect: CronDialect): CronFields {
  const fields = new CronFields(dialect === 'format-1' ? readFormat1(expression) : readCron(expression, dialect));
  if (fields.next(0) === undefined) {
    refuseCron(
      expression,
      'it can never fire: no date matches its day-of-month, month, day-of-week and year together; change one of them',
    );
  }
  return fields;
}

/**
 * Compares how `format-1` and the current rules read an expression and its zone. Returns a warning if the current rules
 * reject them or give them another meaning. Otherwise returns an empty string.
 */
export function formatOneWarning(expression: string, zone: string): string {
  const warnings = [cronWarning(expression), zoneWarning(zone)].filter((warning) => warning !== '');
  return warnings.join('; ');
}

function cronWarning(expression: string): string {
  const problem = problemOf(() => compile(expression, 'cron'));
  if (problemOf(() => compile(expression, 'format-1')) !== '') return problem;
  if (problem !== '') return `${problem}; until it is changed, it fires as in the first release`;
  if (compile(expression, 'cron').equals(compile(expression, 'format-1'))) return '';
  return (
    `cron "${expression}": a day field begins with "*", so under today's rules only days that match both fields fire;` +
    ' until it is changed, the job fires on days that match either field, as in the first release'
  );
}

function zoneWarning(zone: string): string {
  const problem = problemOf(() => readZone(zone));
  if (problem === '' || problemOf(() => ZoneOffsets.of(zone)) !== '') return problem;
  return `${problem}; until it is changed, it is ${ZoneOffsets.of(zone).intlName}`;
}

/** Returns the message of the TaskdError that `read` throws, or '' if it doesn't throw. */
function problemOf(read: () => unknown): string {
  try {
    read();
    return '';
  } catch (error) {
    if (isTaskdError(error)) return error.message;
    throw error;
  }
}

function toSec(afterMs: number): number {
  assert(Number.isFinite(afterMs), `the time must be a number of milliseconds, not ${afterMs}`);
  return Math.floor(afterMs / 1_000);
}

class EveryMatchPlan implements CronPlan {
  readonly #fields: CronFields;
  readonly #zone: Zone;

  constructor(fields: CronFields, zone: Zone) {
    this.#fields = fields;
    this.#zone = zone;
  }

  next(afterMs: number): number | undefined {
    let after = toSec(afterMs);
    let before = Number.NaN;
    while (after < lastSec) {
      const segment = this.#zone.segmentAt(after + 1);
      const wall = this.#fields.next(after + segment.offsetSec);
      if (wall === undefined) return undefined;
      const sec = wall - segment.offsetSec;
      if (sec < segment.endSec) return sec > lastSec ? undefined : sec * 1_000;
      // A segment is a period with a constant UTC offset. The match is past the end of this segment, so search again
      // from the start of the next one: if the clocks go back there, an earlier wall time may match.
      //
      // If two searches in a row find the same wall time, no earlier wall time matches. In that case, skip the segments
      // in between. Continue at `wall - offsetSecMax`, the earliest instant at which any zone can show that wall time.
      after = segment.endSec - 1;
      if (wall === before) after = Math.max(after, wall - offsetSecMax);
      before = wall;
    }
    return undefined;
  }
}

class TimesOfDayPlan implements CronPlan {
  readonly #fields: CronFields;
  readonly #zone: Zone;

  constructor(fields: CronFields, zone: Zone) {
    this.#fields = fields;
    this.#zone = zone;
  }

  next(afterMs: number): number | undefined {
    const after = toSec(afterMs);
    if (after >= lastSec) return undefined;
    // Start at the wall time of the instant `after`. All earlier wall times have already fired by then.
    let wall = this.#fields.next(after + this.#zone.segmentAt(after).offsetSec);
    while (wall !== undefined) {
      const sec = this.#instantOf(wall);
      if (sec > lastSec) return undefined;
      if (sec > after) return sec * 1_000;
      // The clocks went back, and the search began in the second copy of the repeated hour. This wall time has already
      // fired in the first copy.
      wall = this.#fields.next(wall);
    }
    return undefined;
  }

  /**
   * Returns the first instant at which the zone's clocks show the time `wall`. If the clocks jump over that time,
   * returns the instant of the jump.
   */
  #instantOf(wall: number): number {
    let segment = this.#zone.segmentAt(wall - offsetSecMax);
    for (;;) {
      const sec = wall - segment.offsetSec;
      if (sec < segment.startSec) return segment.startSec;
      if (sec < segment.endSec) return sec;
      segment = this.#zone.segmentAt(segment.endSec);
    }
  }
}
