/**
 * Lets a test reach the later pages of a list, or the later chunks of a change, with a few items. The test sets
 * `pageSizeMax` on the runtime of a server or a client. Never shrink a limit that input is checked against, or a size
 * that replay depends on.
 */

/** A runtime, or an object that passes on its runtime's value. */
export interface Paging {
  /** Only tests set this. It caps each page and chunk, whether its size is counted in items or in bytes. */
  readonly pageSizeMax?: number | undefined;
}

/** The size of a page or chunk. A page that is limited in bytes must still take its first item. */
export function pageSize({ pageSizeMax }: Paging, usual: number): number {
  return pageSizeMax === undefined ? usual : Math.min(pageSizeMax, usual);
}

/** The time for filling a page. A shrunk page gets none, so that its length doesn't depend on the machine's speed. */
export function pageMs({ pageSizeMax }: Paging, usualMs: number): number {
  return pageSizeMax === undefined ? usualMs : 0;
}
