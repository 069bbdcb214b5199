/** Tells bytes that are a payload already from bytes that are a user's value, which have yet to be encoded. */
import { sharedValue } from '../../base/package-copies.js';

class Given {
  constructor(given: object) {
    // biome-ignore lint/correctness/noConstructorReturn: the subclass then adds its field to `given`
    return given;
  }
}

/** A private field is invisible to users' comparisons, and far cheaper than an entry in a `WeakMap`. */
class Encoded extends Given {
  readonly #payload: Uint8Array;

  constructor(bytes: Uint8Array, payload: Uint8Array) {
    super(bytes);
    this.#payload = payload;
  }

  static payloadOf(bytes: Uint8Array): Uint8Array | undefined {
    return #payload in bytes ? bytes.#payload : undefined;
  }
}

const Shared = sharedValue('encoded', Encoded);

/** Returns the payload for which `bytes` stand, or undefined if they are a user's value. */
export const payloadOf: (bytes: Uint8Array) => Uint8Array | undefined = Shared.payloadOf;

/** Makes `bytes` stand for `payload`, so that taskd stores that unchanged. Returns `bytes`. */
export function asEncoded<B extends Uint8Array>(bytes: B, payload: Uint8Array = bytes): B {
  if (payloadOf(bytes) === undefined) new Shared(bytes, payload);
  return bytes;
}
