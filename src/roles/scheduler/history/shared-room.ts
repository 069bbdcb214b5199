/** An app may take this many times what is still free. Alone, it gets three quarters of the room. */
const freeFactor = 3;

/** Memory for the writes in flight of all apps. The more an app has of it, the earlier it is refused. */
export class SharedRoom {
  readonly #bytesByApp = new Map<number, number>();
  #freeBytes: number;

  constructor(bytes: number) {
    this.#freeBytes = bytes;
  }

  /** True if the app may write `bytes` more. An app without writes in flight may take all that is free. */
  admits(appId: number, bytes: number): boolean {
    const [ownBytes, leftBytes] = [this.#bytesByApp.get(appId) ?? 0, this.#freeBytes - bytes];
    return ownBytes === 0 ? leftBytes >= 0 : ownBytes + bytes <= freeFactor * leftBytes;
  }

  /** Counts `bytes` until `write` has settled. */
  during<T>(appId: number, bytes: number, write: Promise<T>): Promise<T> {
    this.#change(appId, bytes);
    return write.finally(() => this.#change(appId, -bytes));
  }

  #change(appId: number, bytes: number): void {
    const ownBytes = (this.#bytesByApp.get(appId) ?? 0) + bytes;
    if (ownBytes === 0) this.#bytesByApp.delete(appId);
    else this.#bytesByApp.set(appId, ownBytes);
    this.#freeBytes -= bytes;
  }
}
