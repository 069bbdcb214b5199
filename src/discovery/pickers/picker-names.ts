import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { sharedValue } from '../../base/package-copies.js';
import type { Clock } from '../../runtime/clock.js';
import type { Random } from '../../runtime/random.js';
import type { Picker } from '../picker.js';
import { BroadcastPicker } from './broadcast-picker.js';
import { ConsistentHashPicker } from './consistent-hash-picker.js';
import { FailoverPicker } from './failover-picker.js';
import { LeastActivePicker } from './least-active-picker.js';
import { LeastDispatchedPicker } from './least-dispatched-picker.js';
import { P2cPicker } from './p2c-picker.js';
import { RandomPicker } from './random-picker.js';
import { RoundRobinPicker } from './round-robin-picker.js';
import { SpecifiedPicker } from './specified-picker.js';
import { type CallerZones, ZoneFirstPicker } from './zone-first-picker.js';

/** The parameters of a picker factory. */
export interface PickerDeps {
  /** Use this instead of `Math.random`, so that a test can repeat the picks. */
  readonly random: Random;
  /** Use this instead of `Date.now` and timers, so that a test can move the time. */
  readonly clock: Clock;
  /** The zones of this process and of the other callers, for `zone-first`. If omitted, `zone-first` prefers no zone. */
  readonly callers?: CallerZones;
}

/**
 * Creates a picker. A picker keeps state about its candidates, so each set of candidates gets its own picker. A client
 * creates one per service that it calls; a scheduler creates one per app, processor and route.
 */
export type PickerFactory = (deps: PickerDeps) => Picker;

export const defaultPicker = 'p2c';
const namePattern = /^[a-z][a-z0-9-]{0,63}$/;
const registeredMax = 1_000;

const builtIn: Readonly<Record<string, PickerFactory>> = {
  p2c: ({ random, clock }) => new P2cPicker(random, clock),
  'round-robin': ({ random }) => new RoundRobinPicker(random),
  random: ({ random }) => new RandomPicker(random),
  'least-active': ({ random }) => new LeastActivePicker(random),
  'least-dispatched': ({ random }) => new LeastDispatchedPicker(random),
  'consistent-hash': ({ random }) => new ConsistentHashPicker(random),
  'zone-first': ({ random, clock, callers = { zone: '' } }) =>
    new ZoneFirstPicker(random, callers, () => new P2cPicker(random, clock)),
  specified: () => new SpecifiedPicker(),
  failover: ({ clock }) => new FailoverPicker(clock),
  broadcast: () => new BroadcastPicker(),
};
const factories = new Map<string, PickerFactory>(Object.entries(builtIn));
/** The pickers that any copy of this library has registered. A copy that a reload creates may register a name again. */
const registered = sharedValue('pickers', new Map<string, PickerFactory>());

/**
 * Registers your own picker under a name, in this process. The name must have 1 to 64 lower-case letters, digits and
 * hyphens, and begin with a letter. Throws INVALID for any other name, and ALREADY_EXISTS if the name is in use. Use
 * `checkPicker` to test your picker against the rules that all pickers must follow.
 */
export function registerPicker(name: string, factory: PickerFactory): void {
  if (!namePattern.test(name)) {
    throw invalid(
      `"${name}" is not a valid name for a picker: use 1 to 64 lower-case letters, digits and hyphens, and begin with a letter`,
    );
  }
  if (factories.has(name)) {
    throw new TaskdError(ErrorCode.ALREADY_EXISTS, `there is already a picker "${name}"; choose a different name`);
  }
  if (factories.size >= registeredMax) {
    throw new TaskdError(ErrorCode.QUOTA, `${registeredMax} pickers are registered: register each name once, at start`);
  }
  factories.set(name, factory);
  registered.set(name, factory);
}

/** All names that `pickerNamed` knows, sorted. */
export function pickerNames(): string[] {
  return [...new Set([...factories.keys(), ...registered.keys()])].sort();
}

/** Creates a picker by its name. Throws INVALID if the name is unknown; the message lists the known ones. */
export function pickerNamed(name: string, deps: PickerDeps): Picker {
  const factory = factories.get(name) ?? registered.get(name);
  if (factory !== undefined) return factory(deps);
  throw invalid(
    `there is no picker "${name}"; available: ${pickerNames().join(', ')}. Add your own with registerPicker`,
  );
}
