import { digestsIn } from '../../../base/digest.js';
import { historyPayloadBytesMax } from '../../../model/history-limits.js';
import { splitPayload } from '../../../model/values/trailer.js';
import { FieldWriter, fieldBytesMax, textBytesMax } from '../../../net/wire/fields.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { encodeBriefly } from '../../../net/wire/protobuf.js';
import type { RunSnapshot } from '../core/queries/snapshots.js';
import { outputCount } from '../core/tables/relations/run-outputs.js';
import type { RunDetails } from '../queries/run-view.js';

const fields = new FieldWriter();

/**
 * Encodes an `EndedRun` (proto/history.proto). Writes the fields directly, because the generated codec is several times
 * slower. `pieces` is its `detail_pieces`.
 */
export function historyEntry(
  shard: number,
  app: string,
  run: RunSnapshot,
  details: RunDetails,
  pieces = 0,
): Uint8Array {
  const { arguments: given, result, error, replayOf, argumentsArtifact = '', resultArtifact = '' } = details;
  const givenBytes = keptBytes(given);
  const resultBytes = keptBytes(result);
  const nameBytes =
    textBytesMax(app) + textBytesMax(run.job) + textBytesMax(run.processor) + textBytesMax(run.workerId);
  const textBytes = textBytesMax(error) + textBytesMax(argumentsArtifact) + textBytesMax(resultArtifact);
  const digests = digestsIfCut(given) + digestsIfCut(result);
  const { status } = details;
  const isStatusCut = status !== undefined && status.length > historyPayloadBytesMax;
  const rare = rareFields(run, isStatusCut ? undefined : status, details.trailers);
  const payloadBytes = givenBytes + resultBytes + textBytesMax(digests) + (rare?.pos ?? 0);
  fields.begin((33 + run.delaysMs.length) * fieldBytesMax + nameBytes + payloadBytes + textBytes);
  const view = fields.open(0x0a);
  fields.number(0x08, shard);
  fields.number(0x10, run.run);
  fields.text(0x1a, app);
  fields.text(0x22, run.job);
  fields.text(0x2a, run.processor);
  fields.number(0x30, run.state);
  fields.number(0x38, run.attempt);
  fields.number(0x40, run.attemptsMax);
  fields.number(0x48, run.lost);
  fields.number(0x50, run.dueMs);
  fields.number(0x58, run.createdMs);
  fields.number(0x60, run.startedMs);
  fields.number(0x68, run.endedMs);
  fields.text(0x72, run.workerId);
  fields.bytes(0x7a, given, givenBytes);
  fields.bytes(0x82, result, resultBytes);
  fields.text(0x8a, error);
  fields.number(0x90, run.priority);
  if (replayOf !== null) fields.optional(0x98, replayOf);
  fields.number(0xa8, run.timeoutMs);
  for (const delayMs of run.delaysMs) fields.optional(0xb0, delayMs);
  fields.text(0xba, argumentsArtifact);
  fields.text(0xc2, resultArtifact);
  if (rare !== undefined) fields.encoded(rare.buf, rare.pos);
  if (details.duplicateOf !== undefined) fields.optional(0x158, details.duplicateOf);
  fields.close(view);
  fields.number(0x10, run.causeAt);
  if (givenBytes < given.length) fields.number(0x18, given.length);
  if (resultBytes < result.length) fields.number(0x20, result.length);
  fields.text(0x2a, digests);
  fields.optional(0x30, pieces);
  if (isStatusCut) fields.number(0x38, status.length);
  return fields.finish();
}

/** A payload that is cut keeps nothing of its trailer, because readers would take a part of that for the body. */
function keptBytes(payload: Uint8Array): number {
  if (payload.length <= historyPayloadBytesMax) return payload.length;
  return Math.min(splitPayload(payload).body.length, historyPayloadBytesMax);
}

/** Encodes the last fields of `RunView`, which a plain run doesn't have. */
function rareFields(
  run: RunSnapshot,
  status: Uint8Array | undefined,
  trailers: RunDetails['trailers'],
): ReturnType<typeof encodeBriefly> | undefined {
  const { links, stops, isErased, outputLeases, policy, idempotencyKey, idempotencyMs, progress } = run;
  const { unreadSignals = 0, refusedSignals = 0, restarts = 0, outputOutline } = run;
  if (
    (links ?? outputLeases ?? policy ?? idempotencyKey ?? progress ?? status ?? trailers ?? run.undoLeft) ===
      undefined &&
    outputOutline === undefined &&
    stops + unreadSignals + refusedSignals + restarts === 0 &&
    !isErased
  )
    return undefined;
  return encodeBriefly(taskd.RunView, {
    links,
    stops,
    isErased: isErased || null,
    policy: policy ?? null,
    idempotencyKey: idempotencyKey ?? null,
    idempotencyMs: idempotencyMs ?? null,
    progress: progress ?? null,
    status: status ?? null,
    trailers: trailers ?? null,
    unreadSignals: unreadSignals || null,
    restarts: restarts || null,
    isUndoIncomplete: run.undoLeft !== undefined || null,
    refusedSignals: refusedSignals || null,
    replayUndoes: (run.replayUndoes && run.undoLeft !== undefined) || null,
    origins: run.origins ?? null,
    outputCount: outputCount(outputLeases) || null,
    outputLeases: outputLeases === undefined ? null : [...outputLeases],
    outputOutline: outputOutline ?? null,
  });
}

/**
 * If a payload is too long to be stored in full, returns the artifact digests in it, concatenated. Otherwise returns an
 * empty string. The history protects an artifact from garbage collection only while the artifact's digest appears in an
 * entry. So the digests must be stored even if the payload is truncated.
 */
function digestsIfCut(payload: Uint8Array): string {
  return payload.length <= historyPayloadBytesMax
    ? ''
    : Array.from(digestsIn(payload), (hex) => `sha256:${hex}`).join('');
}
