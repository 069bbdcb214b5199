import type { Freeze } from './freeze.js';

// The bundler inlines constants only if their module imports no values. Each access to a column uses these.
export const chunkShift = 13;
export const chunkRows: number = 1 << chunkShift;
export const rowMask: number = chunkRows - 1;

/** The chunks of a column or a shelf. A chunk may be shared, with a frozen list or as a blank, so ask before changing one. */
export class ChunkList<Chunk extends ArrayBufferView> {
  readonly all: Chunk[] = [];
  /** The chunks that may be changed in place. For the others, call `own`. */
  readonly writable: (Chunk | undefined)[] = [];
  readonly #copy: (chunk: Chunk) => Chunk;
  readonly #blank: Chunk | undefined;
  #frozen: { readonly freeze: Freeze; readonly chunks: readonly Chunk[] }[] = [];

  /** `blank` is a chunk that all lists of this kind share. */
  constructor(copy: (chunk: Chunk) => Chunk, blank?: Chunk) {
    this.#copy = copy;
    this.#blank = blank;
  }

  put(index: number, chunk: Chunk): void {
    this.all[index] = chunk;
    this.writable[index] = chunk === this.#blank ? undefined : chunk;
  }

  pop(): void {
    this.all.pop();
    this.writable.pop();
  }

  /** Returns the chunk at `index`, which may then be changed. */
  own(index: number): Chunk {
    const chunk = this.all[index]!;
    let isShared = chunk === this.#blank;
    if (!isShared) {
      for (const { freeze, chunks } of this.#frozen)
        if (chunks[index] === chunk && freeze.takes(chunk.byteLength)) isShared = true;
    }
    this.put(index, isShared ? this.#copy(chunk) : chunk);
    return this.all[index]!;
  }

  /** Gives the empty list `into` the chunks as they are now. It must only be read, and is empty again when `freeze` ends. */
  freezeInto(into: ChunkList<Chunk>, freeze: Freeze): void {
    for (const chunk of this.all) into.all.push(chunk);
    this.writable.fill(undefined);
    this.#frozen = [...this.#frozen, { freeze, chunks: into.all }];
    freeze.onEnd(() => {
      this.#frozen = this.#frozen.filter((each) => each.freeze !== freeze);
      into.all.length = 0;
    });
  }
}
