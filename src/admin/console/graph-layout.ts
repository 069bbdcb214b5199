/**
 * Lays out a graph of jobs. Each job is a box, and each dependency is an arrow. The boxes are placed in columns, so
 * that every arrow points to the right and crosses no box. A layout that runs downward is computed in the same way, with
 * the axes swapped.
 */

export const boxWidth = 200;
export const boxHeight = 64;
/** The smallest scale at which the text in a box is easy to read. */
export const readableScale = 0.8;
const rowGap = 16;
/** Height of a *lane*: the space that a column reserves for an arrow that passes through that column. */
const laneHeight = 4;

export interface Layout {
  readonly width: number;
  readonly height: number;
  /** The top left corner of each job's box. */
  readonly boxes: ReadonlyMap<string, { readonly x: number; readonly y: number }>;
  /** Each arrow's SVG path data, and the job that it points to. */
  readonly arrows: readonly { readonly data: string; readonly to: string }[];
}

/** The place of one box or one lane in a column. `y` is its vertical center. */
interface Slot {
  readonly column: number;
  readonly height: number;
  /** The slots in the previous column that have an arrow to this slot. */
  readonly sources: Slot[];
  y: number;
}

/** For each job, the jobs that it runs after. */
export type Edges = ReadonlyMap<string, readonly string[]>;

/** Splits a graph into its connected components. Drops dependencies on jobs that are not keys of `edges`. */
export function separate(edges: Edges): Edges[] {
  const groupOf = new Map([...edges.keys()].map((id) => [id, [id]]));
  for (const [id, earlier] of edges) {
    for (const other of earlier) {
      const [own, others] = [groupOf.get(id)!, groupOf.get(other)];
      if (others === undefined || others === own) continue;
      own.push(...others);
      for (const each of others) groupOf.set(each, own);
    }
  }
  const known = (id: string): string[] => edges.get(id)!.filter((other) => edges.has(other));
  return [...new Set(groupOf.values())].map((ids) => new Map(ids.toSorted().map((id) => [id, known(id)])));
}

/** The sizes of a direction, before its axes are swapped. */
interface Direction {
  readonly columnWidth: number;
  readonly columnGap: number;
  readonly slotHeight: number;
  readonly point: (x: number, y: number) => readonly [x: number, y: number];
}

const rightward: Direction = { columnWidth: boxWidth, columnGap: 56, slotHeight: boxHeight, point: (x, y) => [x, y] };
const downward: Direction = { columnWidth: boxHeight, columnGap: 40, slotHeight: boxWidth, point: (x, y) => [y, x] };

/**
 * Lays out one connected component, as returned by `separate`. It runs to the right, unless it would then have to be
 * made too small for `widthMax`, and is narrower if it runs downward.
 */
export function layOut(edges: Edges, widthMax: number): Layout {
  const usual = layOutIn(edges, rightward);
  if (usual.width * readableScale <= widthMax) return usual;
  const turned = layOutIn(edges, downward);
  return turned.width < usual.width ? turned : usual;
}

function layOutIn(edges: Edges, direction: Direction): Layout {
  const { columnGap, slotHeight, point } = direction;
  const columns: Slot[][] = [];
  const add = (column: number, height: number, sources: Slot[]): Slot => {
    const slot = { column, height, sources, y: 0 };
    (columns[column] ??= []).push(slot);
    return slot;
  };
  const boxes = new Map<string, Slot>();
  const routes: { slots: Slot[]; to: string }[] = [];
  const entered = new Set<string>();
  const place = (id: string): Slot[] => {
    // Concurrent changes in several apps can create a dependency cycle. Omit the arrow that would close the cycle.
    if (entered.has(id)) return boxes.has(id) ? [boxes.get(id)!] : [];
    entered.add(id);
    const earlier = edges.get(id)!.flatMap(place);
    const box = add(Math.max(-1, ...earlier.map(({ column }) => column)) + 1, slotHeight, []);
    for (const source of earlier) {
      const route = [source];
      for (let at = source.column + 1; at < box.column; at++) route.push(add(at, laneHeight, [route.at(-1)!]));
      box.sources.push(route.at(-1)!);
      routes.push({ slots: [...route, box], to: id });
    }
    boxes.set(id, box);
    return [box];
  };
  for (const id of edges.keys()) place(id);

  const heightOf = (slots: readonly Slot[]): number => slots.reduce((sum, slot) => sum + slot.height + rowGap, -rowGap);
  const height = Math.max(...columns.map(heightOf));
  // Order the slots of each column by `pull`, the mean `y` of a slot's `sources`. This keeps connected slots at a
  // similar height, which avoids most crossed arrows.
  const pull = ({ sources }: Slot): number => sources.reduce((sum, { y }) => sum + y / sources.length, 0);
  for (const slots of columns) {
    let top = (height - heightOf(slots)) / 2;
    for (const slot of slots.toSorted((a, b) => pull(a) - pull(b))) {
      slot.y = top + slot.height / 2;
      top += slot.height + rowGap;
    }
  }
  const size = point(left(columns.length, direction) - columnGap, height);
  return {
    width: size[0],
    height: size[1],
    boxes: new Map(
      [...boxes].map(([id, slot]) => {
        const [x, y] = point(left(slot.column, direction), slot.y - slotHeight / 2);
        return [id, { x, y }];
      }),
    ),
    arrows: routes.map(({ slots, to }) => ({ data: pathData(slots, direction), to })),
  };
}

const left = (column: number, { columnWidth, columnGap }: Direction): number => column * (columnWidth + columnGap);

function pathData(route: readonly Slot[], direction: Direction): string {
  const { columnGap, point } = direction;
  const curves = route.slice(1).map(({ column, y }, i) => {
    const [x, fromY] = [left(column, direction), route[i]!.y];
    const bend = x - columnGap / 2;
    return `L${point(x - columnGap, fromY)} C${point(bend, fromY)} ${point(bend, y)} ${point(x - 8, y)} L${point(x, y)}`;
  });
  return `M${curves.join(' ').slice(1)}`;
}
