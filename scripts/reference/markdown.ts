/** The Markdown that all pages of the reference share. */

/** A page of docs/reference/. */
export interface Page {
  readonly file: string;
  readonly text: string;
}

/** A page without its code blocks, in which `#` starts no heading. */
export const proseOf = (text: string): string => text.replace(/^ *```.*?^ *```/gms, '');

/** The anchor that GitHub gives a heading, unless an earlier heading has it. */
export const anchorOf = (heading: string): string =>
  heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}_ -]/gu, '')
    .replaceAll(' ', '-');

/**
 * `source` tells a contributor what to edit instead of the page. Throws if two headings would have one anchor, or if the
 * page sends its readers to docs/internals/.
 */
export function page(file: string, title: string, source: string, blocks: readonly string[]): Page {
  const notice = `<!-- Don't edit this page: "npm run docs" generates it from ${source}. -->`;
  const text = `${[`# ${title}`, notice, ...blocks].join('\n\n')}\n`;
  const anchors = [...proseOf(text).matchAll(/^#+ (.+)$/gm)].map(([, heading]) => anchorOf(heading!));
  const repeated = anchors.filter((anchor, i) => anchors.indexOf(anchor) < i);
  if (repeated.length > 0) throw new Error(`${file} repeats the headings ${repeated.join(', ')}`);
  const internal = /^.*\binternals\/.*$/m.exec(text);
  if (internal !== null) throw new Error(`${file} must state the rule instead of pointing to it: ${internal[0]}`);
  return { file, text };
}

/** The columns are not padded, so that a change to one row changes one line. Throws if a cell is empty. */
export function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => {
    const empty = cells.findIndex((cell) => cell.trim() === '');
    if (empty >= 0) throw new Error(`the row of ${cells[0]} has nothing in the column "${head[empty]}"`);
    return `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`;
  };
  return [head, head.map(() => '---'), ...rows].map(line).join('\n');
}

export const code = (text: string): string => `\`${text}\``;

/** A command's help, without what all commands have. Throws if it lists something without a description. */
export function helpBlock(help: string): string {
  for (const [list] of help.matchAll(/^(?:Arguments|Options|Commands):\n(?: .*\n)*/gm)) {
    // A description follows after two spaces, or further indented on the next line.
    const bare = /^ {2}(\S+(?: \S+)*) *\n(?! {3})/m.exec(list);
    if (bare !== null) throw new Error(`"${bare[1]}" needs a description in "${help.split('\n', 1)}"`);
  }
  const own = help.replace(/^ {2}(-h, --help|help \[command\]) .*\n/gm, '').replace(/^Options:\n(\n|$(?!.))/m, '');
  return `\`\`\`\n${own.trimEnd()}\n\`\`\``;
}

/** Escapes the characters of a plain text that Markdown would take for markup. */
export const plain = (text: string): string => text.replace(/[*<\\]/g, '\\$&');
