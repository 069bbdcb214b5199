/** The pages for the Python package, from its signatures and docstrings. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { packageFolder, python } from '../cache/python.js';
import { root } from '../support/programs.js';
import { anchorOf, code, type Page, page } from './markdown.js';

/** A function has `signatures`, and an attribute or an alias has a `type`. */
interface Member {
  readonly name: string;
  readonly doc: string;
  readonly signatures?: readonly { readonly isAsync: boolean; readonly text: string }[];
  readonly type?: string;
}

interface Declaration extends Member {
  /** The module that defines it, and its name. */
  readonly id: string;
  /** The public module that exports it, or that first uses it in a signature. */
  readonly module: string;
  readonly isExported: boolean;
  /** The ids of the names in its signatures. */
  readonly links: Readonly<Record<string, string>>;
  readonly bases?: readonly string[];
  readonly members?: readonly Member[];
}

/** What python-names.py prints. */
interface Names {
  readonly modules: Readonly<Record<string, string>>;
  readonly declarations: readonly Declaration[];
}

interface Subject {
  readonly file: string;
  readonly title: string;
}

const main: Subject = { file: 'python.md', title: 'Python: the client' };

/** Divides the module `taskd` by the ids of its declarations. The first match decides, and the rest is in `main`. */
const subjects: readonly (Subject & { readonly ids: RegExp })[] = [
  { file: 'python-answers.md', title: 'Python: answers', ids: /\._answers\.(?!RunSe)|\.(BulkCount|EndedRunId)$/ },
  { file: 'python-errors.md', title: 'Python: errors', ids: /\._errors\.|\.SubmitManyFailed$/ },
  {
    file: 'python-worker.md',
    title: 'Python: workers, tasks and contexts',
    ids: /\._(batch|context|events|messages|middleware|pool|processor|retry|submittable|task|worker)\./,
  },
];

/** Each other module below `taskd` has one page, with its own modules. */
function subjectOf({ id, module }: Declaration): Subject {
  const [, part] = module.split('.');
  if (part !== undefined) return { file: `python-${part}.md`, title: `Python: taskd.${part}` };
  return subjects.find(({ ids }) => ids.test(id)) ?? main;
}

/** Docstrings are Markdown, in which only `<` and `{{` outside of code would be taken for markup of the site. */
const prose = (doc: string): string => doc.replace(/(`[^`]*`|^ {4}.*)|<|\{(?=\{)/gm, (all, kept) => kept ?? `\\${all}`);

class PythonSections {
  readonly #byId: ReadonlyMap<string, Declaration>;

  constructor(declarations: readonly Declaration[]) {
    this.#byId = new Map(declarations.map((each) => [each.id, each]));
  }

  blocksOf(declared: Declaration): string[] {
    const { name, module, isExported, doc, bases = [], members = [], type } = declared;
    const linked = (text: string): string => this.#linked(text, declared);
    const origin = isExported ? code(`from ${module} import ${name}`) : 'Only in signatures: it is not exported';
    const attributes = members.filter(({ signatures }) => signatures === undefined);
    const methods = members
      .filter(({ signatures }) => signatures !== undefined)
      .sort((a, b) => Number(b.name === '__init__') - Number(a.name === '__init__'));
    const attribute = (each: Member): string => {
      const text = prose(each.doc).replace(/\s*\n\s*/g, ' ');
      return `- ${code(each.name)}${each.type ? `: ${linked(each.type)}` : ''}${text && `. ${text}`}`;
    };
    return [
      `## ${name}`,
      bases.length > 0 ? `${origin}. Extends ${bases.map(linked).join(', ')}.` : `${origin}.`,
      type === undefined ? this.#signatures(declared, name, declared) : `> **${name}** = ${linked(type)}`,
      prose(doc),
      attributes.map(attribute).join('\n'),
      ...methods.flatMap((each) => {
        const isConstructor = each.name === '__init__';
        const title = isConstructor ? 'constructor' : each.name === '__call__' ? 'as a function' : `${each.name}()`;
        return [
          `### ${name}: ${title}`,
          this.#signatures(each, isConstructor ? name : each.name.replaceAll('__', '\\_\\_'), declared),
          prose(each.doc) || this.#twin(declared, each.name),
        ];
      }),
    ].filter((block) => block !== '');
  }

  /** The methods of a class such as `AsyncClient` are described in its plain twin. */
  #twin({ id }: Declaration, method: string): string {
    const twin = this.#byId.get(id.replace('.Async', '.'));
    if (method.startsWith('_') || !twin?.members?.some(({ name, doc }) => name === method && doc !== '')) return '';
    return `As in [${code(twin.name)}](#${anchorOf(`${twin.name}: ${method}()`)}).`;
  }

  #signatures({ signatures = [] }: Member, name: string, owner: Declaration): string {
    const lines = signatures.map(
      ({ isAsync, text }) => `> ${isAsync ? 'async ' : ''}**${name}**${this.#linked(text, owner)}`,
    );
    return lines.join('\n>\n');
  }

  #linked(source: string, owner: Declaration): string {
    const spaced = source.replace(/(?<=[\w\]])=/g, ' = ');
    return spaced.replace(/'[^']*'|[A-Za-z]\w*|[*<[\]_\\]/g, (word) => {
      const target = Object.hasOwn(owner.links, word) ? this.#byId.get(owner.links[word]!) : undefined;
      if (target === undefined) return /^[A-Za-z]/.test(word) ? word : word.replace(/[*<[\]_\\]/g, '\\$&');
      const { file } = subjectOf(target);
      return `[${word}](${file === subjectOf(owner).file ? '' : file}#${anchorOf(target.name)})`;
    });
  }
}

export async function pythonPages(): Promise<Page[]> {
  const argv = [join(root, 'scripts', 'reference', 'python-names.py'), join(packageFolder, 'src', 'taskd')];
  const { stdout } = await promisify(execFile)(python, argv, { maxBuffer: 64 * 1024 * 1024 });
  const { modules, declarations }: Names = JSON.parse(stdout);
  const sections = new PythonSections(declarations);
  const titles = new Map([main, ...declarations.map(subjectOf)].map(({ file, title }) => [file, title]));
  const others = [...titles].slice(1).map(([file, title]) => `- [${title}](${file})`);
  return [...titles].map(([file, title]) => {
    const own = declarations
      .filter((each) => subjectOf(each).file === file)
      .sort((a, b) => Number(b.isExported) - Number(a.isExported) || (a.name < b.name ? -1 : 1));
    const about = [...new Set(own.map(({ module }) => module))].map(
      (name) => `${code(name)}: ${prose(modules[name]!)}`,
    );
    const introduction =
      file === main.file
        ? [...about, 'Begin with [`Client`](#client). The rest of the package has these pages:', others.join('\n')]
        : [`Part of [the Python package](${main.file}).`, ...(own[0]!.module === 'taskd' ? [] : about)];
    const blocks = own.flatMap((each) => sections.blocksOf(each));
    return page(file, title, 'the docstrings in clients/python', [...introduction, ...blocks]);
  });
}
