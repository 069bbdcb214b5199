/** The place of a part in a value, for error messages. */
export type ValuePath = (string | number)[];

const shownDepthMax = 20;
const shownKeyMax = 100;

/** Writes a path as in JavaScript: `items[0].at`. */
export function pathText(path: Readonly<ValuePath>): string {
  let text = '';
  for (const key of path.slice(0, shownDepthMax)) {
    if (typeof key === 'number') text += `[${key}]`;
    else if (key.length <= shownKeyMax && /^[A-Za-z_$][\w$]*$/.test(key)) text += text === '' ? key : `.${key}`;
    else text += `[${JSON.stringify(key.slice(0, shownKeyMax))}]`;
  }
  return path.length > shownDepthMax ? `${text}…` : text;
}

/** Copies as much of `path` as `pathText` needs, so that the copy is cheap at any depth. */
export const shownPart = (path: Readonly<ValuePath>): ValuePath => path.slice(0, shownDepthMax + 1);

/** Empty for the whole value. */
export const atPath = (path: Readonly<ValuePath>): string => (path.length === 0 ? '' : ` at ${pathText(path)}`);
