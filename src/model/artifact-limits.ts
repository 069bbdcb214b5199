/** Limits of artifacts that clients and servers must agree on. */
const MIB = 1024 * 1024;

export const artifactBytesMax: number = 5 * 1024 * MIB;
/** Maximum number of bytes that one request uploads or reads. */
export const transferBytesMax: number = 4 * MIB;
/** Maximum number of artifacts that one request uploads or reads. */
export const transferRangesMax = 256;
/** Maximum number of concurrent requests for artifacts on one connection. */
export const peerTransfersMax = 16;
/** Maximum number of digests in one `findMissing`. */
export const findMissingMax = 10_000;
/** Maximum number of digests that a broker asks a scheduler about in one request. */
export const namedArtifactsMax = 250_000;
export const artifactPageMax = 1_000;
/** Maximum number of files, folders and links in a folder that is stored as an artifact. */
export const folderEntriesMax = 500_000;
/** Maximum size of a folder's encoded entry list. */
export const folderListBytesMax: number = 128 * MIB;
/** Maximum duration of an artifact's lease, the time for which it is kept even if nothing refers to it: 100 years. */
export const keepMsMax: number = 36_525 * 86_400_000;
/**
 * Maximum size of a run's payload (its arguments or its result). A payload larger than `runArgumentsBytesMax` is stored
 * as an artifact instead of in the log.
 */
export const payloadBytesMax: number = 64 * MIB;
