/** Compares and sorts the items of lists. */

type List = readonly unknown[] | null | undefined;

/** Compares the items with `===`. A missing list differs from an empty one. */
export function isSameList(a: List, b: List): boolean {
  return a === b || (a != null && a.length === b?.length && a.every((each, i) => each === b[i]));
}

/** Orders texts by their code units, which is the same in every locale. */
export function compareTexts(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
