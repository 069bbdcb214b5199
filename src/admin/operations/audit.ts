/** The entries of the audit trail as JSON, for the HTTP API and `taskctl`. */
import type { AuditEntry, AuditValue, JobVersion } from '../../client/audit/audit-entry.js';
import { attemptsDefault, ladderDefaultMs } from '../../model/retry-defaults.js';
import { allSettings } from '../../model/setting-catalogue.js';
import { splitPayload } from '../../model/values/trailer.js';
import { jobJson } from '../../text/job-views.js';
import { bodyValue, jsonText, payloadValue } from '../../text/json.js';
import { isoInstant } from '../../text/shown-instants.js';

type Fields = Record<string, unknown>;

export interface FieldChange {
  readonly field: string;
  readonly before: unknown;
  readonly after: unknown;
  /** Only if a setting was changed from or to its default: what the null stands for. Null if that is no value. */
  readonly default?: unknown;
}

export function auditJson(entry: AuditEntry): Fields {
  const { id, timeMs, who, tokenId, via, action, app, name, run, before, after } = entry;
  return {
    ...{ id, time: isoInstant(timeMs), who: who || null, tokenId: tokenId || null, via: via || null },
    ...{ action, app: app || null, name: name || null, run: run || null },
    before: before === undefined ? null : valueJson(before),
    after: after === undefined ? null : valueJson(after),
    changes: changesOf(entry),
    valuesDropped: entry.valuesDropped === true,
  };
}

/** The fields that differ. A field with its default is null. For `days`, only the removed and the added days are given. */
export function changesOf(entry: AuditEntry): FieldChange[] {
  const [before, after] = [entry.before, entry.after].map((value) => valueJson(value ?? {})) as [Fields, Fields];
  if (entry.before?.days !== undefined && entry.after?.days !== undefined) {
    for (const list of ['days', 'workdays'] as const) {
      const [old, now] = [new Set(entry.before[list]), new Set(entry.after[list])];
      before[list] = [...old].filter((day) => !now.has(day));
      after[list] = [...now].filter((day) => !old.has(day));
    }
  }
  const hasSettings = [entry.before, entry.after].every((value) => value?.job ?? value?.limits ?? value?.retention);
  const withDefault = (change: FieldChange): FieldChange =>
    hasSettings && !argumentFields.includes(change.field) && (change.before === null || change.after === null)
      ? { ...change, default: defaults[change.field] ?? null }
      : change;
  return [...new Set([...Object.keys(before), ...Object.keys(after)])]
    .filter((field) => field !== 'version' && field !== 'for')
    .map((field) => ({ field, before: given(field, before[field]), after: given(field, after[field]) }))
    .filter((change) => jsonText(change.before) !== jsonText(change.after))
    .map(withDefault);
}

/** What `jobJson` and `valueJson` show for a setting that wasn't given. */
const unset: Fields = { dialect: 'cron', attemptsMax: 0, priority: 0, paused: false };

/** Arguments have no default. One of these fields may be null because another has them. */
const argumentFields = [
  'arguments',
  'argumentsTypes',
  'argumentsTypesAreOld',
  'argumentsBase64',
  'argumentsArtifact',
  'omitted',
];

const defaults: Fields = {
  ...Object.fromEntries(allSettings.map(({ name, kind, default: value }) => [name, kind === 'flag' ? false : value])),
  ...unset,
  attemptsMax: attemptsDefault,
  delaysMs: ladderDefaultMs,
};

function given(field: string, value: unknown): unknown {
  const isEmptyList = Array.isArray(value) && value.length === 0 && field !== 'arguments' && field !== 'value';
  return value === undefined || value === unset[field] || isEmptyList ? null : value;
}

function valueJson({
  job,
  payload,
  omitted,
  limits,
  retention,
  paused,
  dueMs,
  fireMs,
  token,
  ...plain
}: AuditValue): Fields {
  const payloadName = plain.signal === undefined ? 'arguments' : 'value';
  return {
    ...(job && settingsJson(job)),
    ...plain,
    ...(payload && payloadJson(payloadName, payload, job !== undefined)),
    ...(omitted && { omitted }),
    ...limits,
    ...retention,
    ...(paused && { paused: paused.app, pausedProcessors: paused.processors }),
    ...(dueMs !== undefined && { due: isoInstant(dueMs) }),
    ...(fireMs !== undefined && { fire: isoInstant(fireMs) }),
    ...(token && {
      ...{ id: token.id, rights: token.rights },
      ...{ expires: isoInstant(token.expiresMs), revoked: isoInstant(token.revokedMs) },
    }),
  };
}

/** A job shows its types too, so that a change of only these is seen. */
function payloadJson(name: string, payload: Uint8Array, hasTypes: boolean): Fields {
  const { types } = splitPayload(payload);
  return {
    [name]: payloadValue(payload),
    ...(hasTypes && types !== '' && { argumentsTypes: bodyValue(Buffer.from(types)) }),
  };
}

function settingsJson(version: JobVersion): Fields {
  const job = { ...version, shard: 0, generation: 0, fires: 0, skipped: 0, refusal: '', problem: '', warning: '' };
  const { app, name, nextFire, fires, skipped, refusal, warning, problem, ...settings } = jobJson(job);
  return settings;
}
