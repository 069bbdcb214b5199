/** How much is kept of each end of an answer. */
const endBytes = 1024 * 1024;

/**
 * Collects the body of an answer in bounded memory, by dropping its middle. `/log` has no limit, and nearly all of its
 * answer is one string. So what remains is still JSON, with the beginning and the end of the log.
 */
export class LongAnswer {
  readonly #head: Buffer[] = [];
  readonly #tail: Buffer[] = [];
  #headBytes = 0;
  #tailBytes = 0;
  #droppedBytes = 0;

  get isShortened(): boolean {
    return this.#droppedBytes > 0;
  }

  add(chunk: Buffer): void {
    if (this.#headBytes < endBytes) {
      this.#head.push(chunk);
      this.#headBytes += chunk.length;
      return;
    }
    this.#tail.push(chunk);
    this.#tailBytes += chunk.length;
    while (this.#tailBytes - this.#tail[0]!.length >= endBytes) {
      const { length } = this.#tail.shift()!;
      this.#tailBytes -= length;
      this.#droppedBytes += length;
    }
  }

  text(): string {
    if (!this.isShortened) return Buffer.concat([...this.#head, ...this.#tail]).toString();
    const [head, tail] = [Buffer.concat(this.#head).toString(), Buffer.concat(this.#tail).toString()];
    const gap = ` … (about ${this.#droppedBytes} bytes are missing here) … `;
    return head.slice(0, boundaryIn(head, head.length - 1_024)) + gap + tail.slice(boundaryIn(tail, 0));
  }
}

/** A position after `from` that is not inside an escape sequence. Those have at most 5 characters after the backslash. */
function boundaryIn(json: string, from: number): number {
  const pattern = /[^\\](?=\\)|[^\\]{5}/g;
  pattern.lastIndex = from;
  return pattern.test(json) ? pattern.lastIndex : from;
}
