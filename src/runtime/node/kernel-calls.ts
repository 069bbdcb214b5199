/**
 * Linux system calls that Node.js doesn't offer: sendfile(2), cachestat(2), preadv2(2) and posix_fadvise(2). They are
 * called through the library koffi, and run synchronously on the event loop's thread. Call `sendfile` only for bytes
 * that are in the page cache (see `residentBytes`). Otherwise it may wait for a disk and block the event loop.
 */
import type koffi from 'koffi';

type Koffi = typeof koffi;

const pageBytes = 4_096;
/**
 * The system call number of cachestat(2), which is the same on all architectures. The C library has no function for
 * this call yet.
 */
const cachestatNumber = 451;
const RWF_NOWAIT = 8;
const POSIX_FADV_RANDOM = 1;
/** Without cachestat, `residentBytes` probes the page cache by reading single bytes this far apart. */
const sampleBytes = 32 * 1024;
/**
 * If a range is not fully in the page cache, `residentBytes` checks whether at least its first `beginningBytes` are.
 */
const beginningBytes = 128 * 1024;
/** Maximum number of retries after EINTR. */
const interruptsMax = 16;

/** Why `sendfile` sent nothing. `full`: the socket takes no more bytes now. `gone`: the peer closed the connection. */
export type SendProblem = 'full' | 'unsupported' | 'gone' | { readonly errno: number };

export class KernelCalls {
  readonly #koffi: Koffi;
  readonly #sendfile: (out: number, file: number, offset: Uint32Array, count: number) => number;
  readonly #preadv2: (file: number, vector: BigUint64Array, count: number, offset: number, flags: number) => number;
  readonly #fadvise: (file: number, position: number, length: number, advice: number) => number;
  readonly #syscall: (n: number, file: number, range: Uint32Array, result: Uint32Array, flags: number) => number;
  readonly #errno: Readonly<Record<string, number>>;
  readonly #vector: BigUint64Array;
  readonly #offset = new Uint32Array(2);
  readonly #range = new Uint32Array(4);
  readonly #stat = new Uint32Array(10);
  #hasCachestat = true;

  private constructor(library: Koffi) {
    this.#koffi = library;
    const c = library.load(null);
    this.#sendfile = c.func('int64_t sendfile(int, int, void *, size_t)');
    this.#preadv2 = c.func('int64_t preadv2(int, void *, int, int64_t, int)');
    this.#syscall = c.func('long syscall(long, int, void *, void *, unsigned int)');
    this.#fadvise = c.func('int posix_fadvise(int, int64_t, int64_t, int)');
    this.#errno = library.os.errno;
    // A struct iovec for one byte. It is never freed, because it is used until the process ends.
    const byte: unknown = library.alloc('uint8_t', 1);
    this.#vector = new BigUint64Array([BigInt(library.address(byte as never)), 1n]);
  }

  /** Rejects if koffi is not installed, the C library lacks a function, or the system is not 64-bit Linux. */
  static async load(): Promise<KernelCalls> {
    // This code needs a 64-bit size_t, and little-endian file offsets.
    if (process.platform !== 'linux' || !['x64', 'arm64', 'riscv64', 'loong64'].includes(process.arch)) {
      throw new Error(`it needs Linux on a 64-bit processor, but this is ${process.platform} on ${process.arch}`);
    }
    return new KernelCalls((await import('koffi')).default);
  }

  /**
   * Sends up to `length` bytes of a file, from `position`, to a non-blocking socket. Returns the number of bytes sent
   * (0 at the end of the file), or the reason why nothing was sent.
   */
  sendfile(socket: number, file: number, position: number, length: number): number | SendProblem {
    for (let tries = 0; ; tries++) {
      this.#offset[0] = position % 0x1_0000_0000;
      this.#offset[1] = Math.floor(position / 0x1_0000_0000);
      const sent = this.#sendfile(socket, file, this.#offset, length);
      if (sent >= 0) return Number(sent);
      const errno = this.#koffi.errno();
      const { EAGAIN, ECONNRESET, EINTR, EINVAL, ENOSYS, EOPNOTSUPP, ENOTCONN, EPIPE, ETIMEDOUT } = this.#errno;
      if (errno === EAGAIN) return 'full';
      if (errno === EPIPE || errno === ECONNRESET || errno === ENOTCONN || errno === ETIMEDOUT) return 'gone';
      if (errno === EINVAL || errno === ENOSYS || errno === EOPNOTSUPP) return 'unsupported';
      if (errno !== EINTR || tries === interruptsMax) return { errno };
    }
  }

  /**
   * Turns off the kernel's readahead for an open file. Readahead can load several MiB in one step, and syncs on the
   * same disk would have to wait for that. `sendfile` would also wait for pages that are still being loaded.
   */
  dontReadAhead(file: number): void {
    this.#fadvise(file, 0, 0, POSIX_FADV_RANDOM);
  }

  /**
   * Returns how many bytes, starting at `position`, can be sent from the page cache. The result is at most `length`.
   */
  residentBytes(file: number, position: number, length: number): number {
    if (!this.#hasCachestat) return this.#sampled(file, position, length);
    const all = this.#isCached(file, position, length);
    if (all === undefined) return this.#sampled(file, position, length);
    let resident = length;
    if (!all) {
      if (length <= beginningBytes || this.#isCached(file, position, beginningBytes) !== true) return 0;
      resident = beginningBytes;
    }
    // cachestat also counts pages that are still being loaded, and `sendfile` would wait for those. So check the last
    // page with a non-blocking read, which fails if that page is still being loaded.
    return this.#isReadable(file, position + resident - 1) === false ? 0 : resident;
  }

  /** True if every page of the range is in the page cache or being loaded. Undefined if the kernel can't tell. */
  #isCached(file: number, position: number, length: number): boolean | undefined {
    const range = this.#range;
    range[0] = position % 0x1_0000_0000;
    range[1] = Math.floor(position / 0x1_0000_0000);
    range[2] = length;
    if (this.#syscall(cachestatNumber, file, range, this.#stat, 0) !== 0) {
      this.#hasCachestat = false; // An older kernel, or the call is blocked by a filter (seccomp).
      return undefined;
    }
    const pages = Math.floor((position + length - 1) / pageBytes) - Math.floor(position / pageBytes) + 1;
    return this.#stat[0]! >= pages;
  }

  #sampled(file: number, position: number, length: number): number {
    let resident = 0;
    for (let at = 0; ; at = Math.min(at + sampleBytes, length - 1)) {
      if (this.#isReadable(file, position + at) !== true) return resident;
      if (at === length - 1) return length;
      resident = at;
    }
  }

  /** True if the byte at `position` can be read without waiting. Undefined if the file system can't tell. */
  #isReadable(file: number, position: number): boolean | undefined {
    const count = this.#preadv2(file, this.#vector, 1, position, RWF_NOWAIT);
    if (count >= 0) return count > 0;
    return this.#koffi.errno() === this.#errno['EAGAIN'] ? false : undefined;
  }
}

/**
 * Resolves with a function that returns free pages to the kernel. glibc keeps those that lie between live buffers.
 * Resolves with undefined without koffi, or with another C library.
 */
export function loadMallocTrim(): Promise<((keptBytes: number) => void) | undefined> {
  return import('koffi')
    .then((library) => library.default.load(null).func('int malloc_trim(size_t)'))
    .catch(() => undefined);
}
