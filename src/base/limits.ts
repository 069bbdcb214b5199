import { assert } from './errors.js';

/**
 * Limits that are shared by several source folders. The name of a size or a duration includes its unit. A limit that
 * only one file needs is in that file. The relations between the limits are asserted when this module loads.
 */

const KIB = 1024;
const MIB = 1024 * KIB;

/** Maximum total bytes that a peer may send on a connection before the handshake (the *hello*) completes. */
export const preHelloBytesMax: number = 16 * KIB;
/** The hello must complete within this time after the server has accepted the connection. */
export const helloDeadlineMs: number = 5_000;
/** Concurrent connections whose hello is incomplete. If there are more, the oldest of them is closed. */
export const preHelloConnectionsMax: number = 1_024;
/**
 * Concurrent connections of a server, including those whose hello is incomplete. Further connections are reset. Some
 * systems allow a process only 20,000 file descriptors. On those, 5,000 descriptors remain for files, such as segments,
 * and for connections to other servers.
 */
export const connectionsMax: number = 15_000;
/**
 * As `connectionsMax`, for a process that runs only the name server role. It opens few files, so more descriptors
 * remain for connections.
 */
export const nameServerConnectionsMax: number = 18_000;
/**
 * Maximum concurrent connections from one host. Applies only if the server is reachable from other hosts. Further
 * connections are reset. The limit is high because many machines behind one router count as one host.
 */
export const hostConnectionsMax: number = 10_000;
/**
 * Memory for incomplete frames, over all connections of a server. A connection is closed if its frame would push the
 * total above this limit.
 */
export const gatheredBytesMax: number = 256 * MIB;
/** Maximum time from the first to the last byte of a frame. Applies after the hello. */
export const unfinishedFrameMs: number = 60_000;
/** Maximum total size of a broker's unanswered produce requests, over all connections. Further ones fail with BUSY. */
export const produceBytesMax: number = 256 * MIB;
/** As `produceBytesMax`, for one connection. */
export const peerProduceBytesMax: number = 64 * MIB;
/** Largest frame of a control method, which is a method with little or no payload. */
export const controlFrameBytesMax: number = 1 * MIB;
/** Largest frame of a data method (produce, fetch). */
export const frameBytesMax: number = 16 * MIB;
/** Largest meta part of a data frame. The meta part is the Protobuf message that precedes the payload. */
export const metaBytesMax: number = 1 * MIB;
/** Interval of heartbeats on an idle connection. A connection closes after three intervals without a byte received. */
export const heartbeatMs: number = 3_000;
/** Calls that a server accepts in flight on one connection. */
export const inFlightCallsMax: number = 4_096;
/**
 * A client queues calls while a connection is at its in-flight limit. If this many are queued, further calls fail with
 * BUSY.
 */
export const queuedCallsMax: number = 65_536;
/** Stop reading from a peer when its connection's send queue exceeds this size. */
export const writeHighWaterBytes: number = 1 * MIB;
/** Resume reading from the peer when the send queue falls below this size. */
export const writeLowWaterBytes: number = 256 * KIB;
/** A peer is disconnected if it takes longer than this to read `writeStallBytes` of its queued data. */
export const writeStallMs: number = 30_000;
/** Bytes that a peer must read within `writeStallMs`. If fewer bytes are queued, it must read all of them. */
export const writeStallBytes: number = 256 * KIB;
/**
 * Maximum bytes of answers queued for a peer that has stopped reading. Above this, the peer's calls of idempotent
 * methods fail with BUSY. Answers to fetches don't count, because they have limits of their own.
 */
export const unreadAnswerBytesMax: number = 16 * MIB;
/**
 * Memory for data that peers have not read yet, over all connections of a server. Above this, the connections whose
 * data has waited longest are closed.
 */
export const unreadBytesMax: number = 512 * MIB;
/** How long peers have to disconnect after a server has announced its shutdown with a GOAWAY frame. */
export const drainMs: number = 10_000;

/** Largest batch, header included. */
export const recordBatchBytesMax: number = 8 * MIB;
export const recordBytesMax: number = 4 * MIB;
/** A failed record's copy may exceed `recordBytesMax` by this much, so that its failure history always fits. */
export const failureRoomBytes: number = 16 * KIB;
export const batchRecordsMax: number = 65_535;
export const keyBytesMax: number = 64 * KIB;
export const headersMax: number = 64;
/** Maximum number of records in a list of the latest or the delayed records of a topic. */
export const peekedRecordsMax: number = 100;
/** The length of such a list by default. */
export const peekedRecordsUsual: number = 20;
/**
 * Largest decompressed body of a batch that readers accept. Don't lower this limit, because logs may already contain
 * batches of this size.
 */
export const expandedBytesMax: number = 64 * MIB;
/**
 * Largest total size of a produce request's batches after decompression. It equals the size limit of an uncompressed
 * request. The limit is needed because decompression blocks the broker's event loop, for up to a millisecond per MiB.
 */
export const producedExpandedBytesMax: number = frameBytesMax;
/** Largest write group: the bytes that become durable together. */
export const writeGroupBytesMax: number = 16 * MIB;
/** Size at which the log rolls to a new segment file. */
export const segmentBytesMax: number = 64 * MIB;

/**
 * Maximum number of unacknowledged batches per producer and partition. To detect duplicates, a broker remembers this
 * many of each producer's latest batches per partition.
 */
export const producerWindowBatches: number = 5;
/** Smallest producer id of a mover. Movers are producers inside brokers that move records between partitions. */
export const moverProducerIdMin: number = 2 ** 48;
/** Number of producers whose state a partition remembers. */
export const partitionProducersMax: number = 100_000;
/** Maximum number of characters in the name of a topic, app, job, processor or service. */
export const nameLengthMax: number = 128;
/** Maximum number of topic names and ids in one request that describes topics. */
export const describedTopicsMax: number = 1_000;
/** Default time limit for storing a record, retries included. */
export const deliveryTimeoutMs: number = 120_000;
/** Maximum size of the arguments or the result of a run. They are stored in the log. */
export const runArgumentsBytesMax: number = 64 * KIB;

/** Interval of a group member's heartbeats. */
export const groupBeatMs: number = 1_000;
/**
 * A group member without a heartbeat for this long is removed. Members may request a different timeout between
 * `groupSessionMsMin` and `groupSessionMsMax`.
 */
export const groupSessionMs: number = 6_000;
export const groupSessionMsMin: number = 1_000;
export const groupSessionMsMax: number = 5 * 60_000;
/** Default time that a member has to release a revoked partition. Members may request up to `groupReleaseMsMax`. */
export const groupReleaseMs: number = 60_000;
export const groupReleaseMsMax: number = 60 * 60_000;
/** Maximum number of partitions in one commit, or in one request for offsets. */
export const commitPartitionsMax: number = 4_096;
/** Maximum size of the metadata that a member stores with a committed offset, as UTF-8. */
export const offsetMetadataBytesMax: number = 1 * KIB;

assert(preHelloBytesMax < controlFrameBytesMax, 'a frame before the hello is smaller than one after it');
assert(preHelloConnectionsMax < connectionsMax, 'connections without a hello leave room for others');
assert(hostConnectionsMax < connectionsMax, 'one host leaves room for others');
assert(writeHighWaterBytes + unreadAnswerBytesMax < unreadBytesMax, 'one connection leaves room for others');
assert(frameBytesMax * 8 <= gatheredBytesMax, 'several of the largest frames may arrive at the same time');
assert(recordBatchBytesMax + metaBytesMax < frameBytesMax, 'the largest batch fits in a frame');
assert(recordBytesMax + failureRoomBytes < recordBatchBytesMax, 'the largest record fits in a batch');
assert(recordBatchBytesMax <= producedExpandedBytesMax, 'every batch that fits uncompressed may be sent compressed');
assert(producedExpandedBytesMax <= expandedBytesMax, 'every batch that a broker accepts can be read');
assert(recordBatchBytesMax <= writeGroupBytesMax, 'the largest batch fits in a write group');
assert(writeGroupBytesMax <= segmentBytesMax, 'a write group fits in a segment');
assert(frameBytesMax < peerProduceBytesMax, 'the largest request may be appended');
assert(peerProduceBytesMax < produceBytesMax, 'one connection leaves room for others');
assert(writeLowWaterBytes < writeHighWaterBytes, 'the low water mark lies below the high one');
assert(groupBeatMs <= groupSessionMsMin, 'a member beats within the shortest session');
assert(groupSessionMsMin <= groupSessionMs && groupSessionMs <= groupSessionMsMax, 'the session timeout is in range');
assert(groupReleaseMs <= groupReleaseMsMax, 'the release timeout is in range');
assert(runArgumentsBytesMax < recordBytesMax, 'arguments fit in a record');

/** Maximum number of marks (log positions to verify) per `checkMarks` request. Each may need a disk read. */
export const checkedMarksMax = 64;

/** Maximum number of added waits in a `pollWaits` request, and of outcomes in its answer. */
export const waitsPageMax = 1_000;
/** Maximum number of shards over which an app's new runs are spread. */
export const appShardsMax = 16;

/**
 * How long the HTTP API tries to store a record or change. Proxies usually time out after 30 or 60 s. This limit is
 * shorter, so that the caller gets taskd's error instead of the proxy's.
 */
export const httpDeliveryTimeoutMs = 25_000;

/** Maximum number of characters in the JSON of an error's fields and causes. */
export const errorCopyLengthMax = 8_192;

/**
 * Maximum number of digits of an integer in a value. Converting between an integer and its digits takes more than linear
 * time, and Python refuses to convert more than 4,300 digits.
 */
export const integerDigitsMax = 4_000;
