/** The generator of the reference refuses to write a page with gaps. */
import { LibrarySections } from '../../scripts/reference/library-sections.js';
import { helpBlock, page, table } from '../../scripts/reference/markdown.js';
import { Kind, type Reflection, type Type } from '../../scripts/reference/typedoc.js';
import t from '../support/tap.js';

const pageOf = (...blocks: string[]): unknown => page('a.md', 'Title', 'the code', blocks);

t.test('two headings may not have one anchor', async (t) => {
  t.throws(() => pageOf('## Json', '### json()'), /a\.md repeats the headings json/);
  t.throws(() => pageOf('## Title'), /repeats the headings title/);
  t.doesNotThrow(() => pageOf('## Json', '```\n# Json\n```'), 'a comment in a code block is no heading');
});

t.test('a page may not send its readers to the internals', async (t) => {
  t.throws(() => pageOf('See docs/internals/protocol.md.'), /must state the rule/);
});

t.test('a table and a help may not lack a description', async (t) => {
  t.throws(() => table(['flag', 'meaning'], [['--port', '']]), /--port has nothing in the column "meaning"/);
  t.throws(() => helpBlock('Usage: put\n\nArguments:\n  app\n  name  the job\n'), /"app" needs a description/);
  t.throws(() => helpBlock('Usage: put\n\nOptions:\n  --zone <name>\n'), /"--zone <name>" needs a description/);
  t.doesNotThrow(() => helpBlock('Usage: put\n\nOptions:\n  --zone <name>\n      the time zone\n'));
});

const text: Type = { type: 'intrinsic', name: 'string' };
const declared = (name: string, more: Partial<Reflection>): Reflection => ({
  id: 0,
  name,
  kind: 0,
  flags: {},
  ...more,
});
const base = declared('Base', { comment: { summary: [{ text: 'The base.' }] } });
const sections = (): LibrarySections =>
  new LibrarySections({ byId: new Map([[1, base]]), exported: new Set(), link: ({ name }) => name });

t.test('each type, property and method needs a comment of its own', async (t) => {
  const children = [
    declared('app', { kind: Kind.PROPERTY, type: text }),
    declared('job', { kind: Kind.PROPERTY, type: text, comment: base.comment! }),
    declared('close', { signatures: [declared('close', { type: text })] }),
  ];
  const extendedTypes: Type[] = [{ type: 'reference', name: 'Base', target: 1 }];
  const library = sections();
  library.blocksOf(declared('Options', { children, extendedTypes, comment: base.comment! }));
  t.strictSame([...library.undescribed], ['Options', 'Options.app', 'Options.close']);
});

t.test('a conditional type needs a simpler form', async (t) => {
  const helper = declared('Helper', { kind: Kind.ALIAS, type: { type: 'conditional' } });
  t.throws(() => sections().blocksOf(helper), /Helper needs an entry in scripts\/reference\/helper-types\.ts/);
});
