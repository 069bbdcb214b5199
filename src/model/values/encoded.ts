/** Tells bytes that are a payload already from bytes that are a user's value, which have yet to be encoded. */
import { sharedValue } from '../../base/package-copies.js';

class Given {
  constructor(given: object) {
    // biome-ignore lint/correctness/noConstructorReturn: the subclass then adds its fields to `given`
    return given;
  }
}

/** Private fields are invisible to users' comparisons, and far cheaper than an entry in a `WeakMap`. */
class Encoded extends Given {
  readonly #payload: Uint8Array;
  readonly #isShown: boolean;

  constructor(bytes: Uint8Array, payload: Uint8Array, isShown: boolean) {
    super(bytes);
    this.#payload = payload;
    this.#isShown = isShown;
  }

  static payloadOf(bytes: Uint8Array): Uint8Array | undefined {
    return #payload in bytes ? bytes.#payload : undefined;
  }

  static isEncoded(bytes: Uint8Array): boolean {
    return #isShown in bytes && !bytes.#isShown;
  }
}

const Shared = sharedValue('encoded', Encoded);

/** Returns the payload for which `bytes` stand, after `asEncoded` or `asShown`. Otherwise undefined. */
export const payloadOf: (bytes: Uint8Array) => Uint8Array | undefined = Shared.payloadOf;

/** True after `asEncoded`. */
export const isEncoded: (bytes: Uint8Array) => boolean = Shared.isEncoded;

/** Returns the same bytes, marked so that taskd stores them unchanged. */
export function asEncoded(bytes: Uint8Array): Uint8Array {
  if (isEncoded(bytes)) return bytes;
  const own = payloadOf(bytes)?.subarray() ?? bytes;
  new Shared(own, own, false);
  return own;
}

/** Marks bytes that users get. As arguments, and in `client.decode`, they stand for `payload`. Elsewhere they are bytes. */
export function asShown<B extends Uint8Array>(bytes: B, payload: Uint8Array): B {
  new Shared(bytes, payload, true);
  return bytes;
}
