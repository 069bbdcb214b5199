/**
 * The table of all RPC methods: a constant for each `rpc` line of proto/methods.proto, and the map `methods`. The build
 * generates them. The client, the server, the decoder and the metrics all use these rows.
 */

import type { Reader, Writer } from './protobuf.js';

export * from './generated/methods.js';

/** Encodes and decodes one message type. The generated classes are codecs. `In` is the type that `encode` accepts. */
export interface Codec<T, In = T> {
  encode(message: In, writer?: Writer): Writer;
  decode(reader: Reader | Uint8Array, length?: number): T;
}

/** Selects a method's maximum frame size. `control`: 1 MiB, for little or no payload. `data`: 16 MiB. */
export type SizeClass = 'control' | 'data';

/**
 * `call`: one request, one answer. `stream`: one request, then any number of messages from the server (*pushes*).
 * `oneway`: a request without an answer.
 */
export type MethodShape = 'call' | 'stream' | 'oneway';

/**
 * The permission needed to call a method on a server that checks tokens. `member` is the permission for a client to
 * register its own service instances. `net/rpc/access.ts` lists the rights that grant each permission.
 */
export type AuthRole =
  'none' | 'observer' | 'submitter' | 'producer' | 'consumer' | 'worker' | 'member' | 'node' | 'admin';

export interface Method<Q = unknown, A = unknown, QIn = Q, AIn = A> {
  /** The high byte is the service's number. */
  readonly id: number;
  readonly name: string;
  readonly shape: MethodShape;
  readonly request: Codec<Q, QIn>;
  /** The codec of the answer, or of each push of a stream. */
  readonly answer: Codec<A, AIn>;
  readonly idempotent: boolean;
  readonly size: SizeClass;
  readonly role: AuthRole;
  /** The default deadline of a call; 0 for streams and oneways. */
  readonly deadlineMs: number;
}

interface MessageClass {
  new (): unknown;
  // biome-ignore lint/suspicious/noExplicitAny: the generated classes differ in what they encode
  encode(message: any, writer?: Writer): Writer;
  decode(reader: Reader | Uint8Array, length?: number): unknown;
}
type Encodable<C> = C extends { encode(message: infer I, writer?: Writer): Writer } ? I : never;
/** The type of a method whose request has the generated class `Q`, and whose answer has the generated class `A`. */
export type MethodOf<Q extends MessageClass, A extends MessageClass> = Method<
  InstanceType<Q>,
  InstanceType<A>,
  Encodable<Q>,
  Encodable<A>
>;
