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

/** Empty for the whole value. */
export const atPath = (path: Readonly<ValuePath>): string => (path.length === 0 ? '' : ` at ${pathText(path)}`);
