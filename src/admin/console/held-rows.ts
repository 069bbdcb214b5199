import { useEffect, useRef, useState } from 'preact/hooks';

interface HeldRows<T> {
  /** The rows to show. */
  readonly shown: readonly T[];
  /** Names of the shown rows that are no longer in the list. */
  readonly gone: ReadonlySet<string>;
  /** True if rows will be added, removed or reordered when the hold ends. */
  readonly isBehind: boolean;
  /** Height of each row when the hold began, in pixels. A row that shrinks would move the rows below it. */
  readonly heights: readonly number[] | undefined;
  /** Event handlers for the element that contains the table. */
  readonly handlers: {
    onPointerMove(event: { currentTarget: Element }): void;
    onPointerLeave(): void;
    onClick(event: Event): void;
  };
}

/** Keeps the rows of a list in place while the pointer is over it. Their content still updates. */
export function useHeldRows<T>(rows: readonly T[], nameOf: (row: T) => string): HeldRows<T> {
  const [heights, setHeights] = useState<readonly number[]>();
  const previous = useRef(rows);
  /** True from a click that folds or unfolds children until their rows have gone or come. */
  const isFolding = useRef(false);
  const release = (): void => setHeights(undefined);
  // Typing and navigation end the hold, because they can change the filter.
  useEffect(() => {
    const onKey = ({ key }: KeyboardEvent): void => {
      if (!['Shift', 'Control', 'Alt', 'Meta'].includes(key)) release();
    };
    addEventListener('keydown', onKey);
    addEventListener('hashchange', release);
    return () => {
      removeEventListener('keydown', onKey);
      removeEventListener('hashchange', release);
    };
  }, []);

  const current = new Map(rows.map((row) => [nameOf(row), row]));
  let shown = rows;
  if (heights !== undefined) {
    const held = new Set(previous.current.map(nameOf));
    // New rows at the end move no other row, so they can appear at once.
    const last = rows.findLastIndex((row) => held.has(nameOf(row)));
    const appended = last === -1 ? [] : rows.slice(last + 1);
    shown = [...previous.current.map((row) => current.get(nameOf(row)) ?? row), ...appended];
  }
  if (shown.length !== previous.current.length) isFolding.current = false;
  previous.current = shown;
  const names = shown.map(nameOf);
  return {
    shown,
    gone: new Set(names.filter((name) => !current.has(name))),
    isBehind: names.length !== rows.length || rows.some((row, i) => nameOf(row) !== names[i]),
    heights,
    handlers: {
      onClick: ({ target }) => {
        if (!(target instanceof Element && target.matches('.fold'))) return;
        isFolding.current = true;
        release();
      },
      onPointerMove: ({ currentTarget }) => {
        if (heights !== undefined || isFolding.current) return;
        setHeights([...currentTarget.querySelectorAll('tbody tr')].map((row) => row.getBoundingClientRect().height));
      },
      onPointerLeave: () => {
        isFolding.current = false;
        release();
      },
    },
  };
}
