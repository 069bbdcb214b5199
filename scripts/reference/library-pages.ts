/**
 * One page for each entry point of the package. TypeDoc writes them from the published type declarations.
 */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { root } from '../programs.js';
import { type Page, page } from './markdown.js';

const cwd = join(root, 'scripts', 'tools');

/** Where a reader of each page begins. A name that several entry points export is described on the first page. */
const introductions: Readonly<Record<string, string>> = {
  client: 'Begin with [`TaskdClient`](#taskdclient). The settings of a job are in [`JobDefinition`](#jobdefinition).',
  worker: 'Begin with [`WorkerOptions`](#workeroptions). A processor gets a [`RunContext`](#runcontext).',
  outbox: 'Begin with [`Outbox`](#outbox).',
  discovery: 'Begin with [`Discovery`](#discovery).',
  testing: 'Begin with [`runProcessor`](#runprocessor) or [`startTestServer`](#starttestserver).',
  server: 'Begin with [`startServer`](#startserver).',
};

export async function installTypeDoc(): Promise<void> {
  await promisify(execFile)(process.execPath, ['install.cjs'], { cwd });
}

/** True for the sections that repeat a signature, and for the constructors that only taskd calls. */
const isNoise = (section: string): boolean =>
  /^#+ (Type Parameters|Inherited from|Overrides|Implementation of)\n/.test(section) ||
  /^#+ Returns\n\n.*\n*$/.test(section) ||
  /^#+ Constructor\n\n> .*\(\): .*\n*$/.test(section) ||
  /^#+ Parameters\n\n\| Parameter \| Type \|\n/.test(section);

/**
 * Shortens a page of TypeDoc, and gives it anchors that other pages can rely on. TypeDoc numbers equal headings, so a
 * new method `runs` would change the anchor of the class `Runs`. Here a member's heading includes its owner.
 */
function tidied(text: string): string {
  const [own, references = ''] = text.replace(/<a id="[^"]*"><\/a> ?|^\*\*\*\n\n/gm, '').split('\n## References\n');
  const others = [...references.matchAll(/^Re-exports (.*)$/gm)].map(([, link]) => link);
  let owner = '';
  const sections = own!
    .split(/^(?=#+ )/m)
    .filter((section) => !isNoise(section))
    .map((section) =>
      section
        .replace(/^#+ (Accessors|Constructors|Methods|Properties|(Call|Get) Signature)\n\n/, '')
        .replace(/^(#{3,}) (.*)/, (heading, { length }: string, name: string) => {
          if (length === 3) owner = name;
          if (/^(Extends|Extended by|Implements|Parameters|Returns|Type \w+|Union Members)$/.test(name))
            return `${name}:`;
          return length === 3 ? heading : `#### ${owner}: ${name}`;
        }),
    );
  return [sections.join('').trim(), ...(others.length === 0 ? [] : ['## Also exported', others.join(', ')])]
    .join('\n\n')
    .replace(/\[(`\w+`)\]\([\w.]*#type-parameter-[^)]*\)/g, '$1')
    .replace(/\]\((?:[\w.]*\b(\w+\.md))?(#\w+)(?:-\d+)?\)/g, ']($1$2)');
}

/** TypeDoc writes its files into `folder`. */
export async function libraryPages(folder: string): Promise<Page[]> {
  await installTypeDoc();
  const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    exports: Record<string, { import?: { types: string } }>;
  };
  const entries = Object.entries(exports).flatMap(([key, { import: files }]) => {
    const name = key.slice('./'.length);
    if (files !== undefined && !(name in introductions)) throw new Error(`taskd/${name} needs an introduction`);
    return files === undefined ? [] : { name, path: files.types };
  });
  const order = Object.keys(introductions);
  entries.sort((a, b) => order.indexOf(a.name) - order.indexOf(b.name));
  const argv = ['node_modules/typedoc/bin/typedoc', '--out', folder, ...entries.map(({ path }) => `../../${path}`)];
  await promisify(execFile)(process.execPath, argv, { cwd });
  return entries.map(({ name, path }) => {
    // TypeDoc names a file after the module's path, such as worker.testing.md.
    const written = path.replace('./build/src/', '').replace('.d.ts', '.md').replaceAll('/', '.');
    const text = tidied(readFileSync(join(folder, written), 'utf8'));
    return page(`${name}.md`, `taskd/${name}`, 'the doc comments', [introductions[name]!, text]);
  });
}
