import { digestsIn } from '../../base/digest.js';
import { codecTypes, detached, isCodedBytes } from '../../model/values/detached.js';
import { joinPayload } from '../../model/values/trailer.js';

/** What a record has in the place of a large payload. */
export interface PayloadArtifact {
  readonly digest: string;
  /** The payload's detached trailer, for the field that would have had the payload. */
  readonly trailer: Uint8Array | null;
}

/** `store` uploads an artifact, and resolves with its digest. */
export async function storePayload(
  payload: Uint8Array,
  store: (bytes: Uint8Array) => Promise<string>,
): Promise<PayloadArtifact> {
  const parts = detached(payload);
  const digest = await store(parts?.body ?? payload);
  if (parts === undefined) return { digest, trailer: null };
  const hidden = Array.from(digestsIn(parts.trailer), (hex) => `sha256:${hex}`);
  // A view would keep the whole payload in memory.
  if (hidden.length <= 1) return { digest, trailer: new Uint8Array(parts.trailer) };
  // A record has no room for any number of digests. An artifact that lists them keeps them just as long.
  const list = await store(Buffer.from(hidden.join('\n')));
  return { digest, trailer: joinPayload('', codecTypes(isCodedBytes(parts.trailer), [list])) };
}
