/**
 * An *edit* is an update or a restore of a job that `isDeclared`. The job remembers which settings it has changed. Those
 * override the declaration, and all others keep following it.
 */
import { attemptsDefault } from '../../../../../model/retry-defaults.js';
import { isSet } from '../../../../../model/setting-catalogue.js';
import { Bit, type Inheritable, isOwn } from '../../../../../model/setting-origins.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';

type Put = taskd.JobPut.$Properties;

/** The messages of a JobPut, by their fields. */
const types = { own: taskd.JobPut, retry: taskd.RetryPolicy, policy: taskd.RunPolicy, jobPolicy: taskd.JobPolicy };
type Part = keyof typeof types;
type Field = readonly [part: Part, name: string];

const each = (part: Part, names: string): [string, Field[]][] => names.split(' ').map((name) => [name, [[part, name]]]);

/** The fields of each setting. Those that make sense only together count as one. Checkpoints have these names. */
// biome-ignore format: a list of fields
const settings = new Map<string, readonly Field[]>([
  ['schedule', [['own', 'cron'], ['own', 'dialect'], ['jobPolicy', 'everyMs'], ['jobPolicy', 'afterEndMs'], ['jobPolicy', 'after']]],
  ['arguments', [['own', 'arguments'], ['own', 'argumentsArtifact']]],
  ...each('own', 'processor zone timeoutMs priority description owner externalId'),
  ...each('retry', 'attemptsMax delaysMs'),
  ...each('policy', 'key concurrency rate share ordered labels uses strategy tags worker workerZone parts broadcast summary'),
  ...each('policy', 'startWithinMs finishWithinMs allowFailures'),
  ...each('jobPolicy', 'overlap queueMax missed missedWithinMs startMs endMs jitterMs calendars onlyWorkdays'),
  ...each('jobPolicy', 'afterAny afterWithinMs sharedWith'),
]);

export const noEdits: readonly string[] = [];

function fieldIn(put: Put, [part, name]: Field): unknown {
  const message = part === 'own' ? put : put[part];
  const value: unknown = message == null ? undefined : Reflect.get(message, name);
  // An update writes the default back. If that is an edit, `explicit` says so.
  return name === 'attemptsMax' && value === attemptsDefault ? undefined : value;
}

const hasValue = (value: unknown): boolean => (value instanceof Uint8Array ? value.length > 0 : isSet(value));

/** The field's encoding. An absent field equals one with its default. */
function bytesOf(put: Put, field: Field): Uint8Array {
  const value = fieldIn(put, field);
  return types[field[0]].encode(hasValue(value) ? { [field[1]]: value } : {}).finish();
}

const bitOf = (setting: string): number => Bit[setting as Inheritable] ?? 0;

/** False for a setting that the job's runs take from their task anyway, as after a reset. */
function isOwnIn(put: Put, setting: string): boolean {
  const origins = { inherited: put.retry?.inherited ?? 0, explicit: put.retry?.explicit ?? 0 };
  return bitOf(setting) === 0 || isOwn(origins, bitOf(setting), hasValue(fieldIn(put, settings.get(setting)![0]!)));
}

function differs(a: Put, b: Put, setting: string): boolean {
  if (isOwnIn(a, setting) !== isOwnIn(b, setting)) return true;
  return settings.get(setting)!.some((field) => Buffer.compare(bytesOf(a, field), bytesOf(b, field)) !== 0);
}

/** The edited settings once `put` has replaced `before`. One that is set back to the declared value follows it again. */
export function editsAfter(
  edits: readonly string[],
  before: Put,
  put: Put,
  declared: Put | null | undefined,
): string[] {
  return [...settings.keys()].filter(
    (setting) =>
      (edits.includes(setting) || differs(before, put, setting)) &&
      isOwnIn(put, setting) &&
      (declared == null || differs(declared, put, setting)),
  );
}

/** Returns `declared` with the edited settings of `stored`. */
export function withEdits(declared: Put, stored: Put, edits: readonly string[]): Put {
  const retry = new taskd.RetryPolicy({ ...declared.retry });
  const put = { ...declared, retry, policy: { ...declared.policy }, jobPolicy: { ...declared.jobPolicy } };
  for (const setting of edits) {
    for (const field of settings.get(setting)!) {
      const value = fieldIn(stored, field);
      Reflect.set(field[0] === 'own' ? put : put[field[0]], field[1], hasValue(value) ? value : null);
    }
    const bit = bitOf(setting);
    retry.inherited &= ~bit;
    retry.explicit = (retry.explicit & ~bit) | ((stored.retry?.explicit ?? 0) & bit);
  }
  // The declared values are those of the declared task, and were computed from the declared arguments.
  if (edits.includes('processor')) retry.outdated = retry.inherited;
  else if (edits.includes('arguments')) retry.outdated = retry.inherited & (Bit.key | Bit.labels | Bit.uses);
  // The owner has accepted the edited expression before.
  if (edits.includes('schedule')) put.isDialectUnnamed = false;
  return taskd.JobPut.decode(taskd.JobPut.encode(put).finish());
}
