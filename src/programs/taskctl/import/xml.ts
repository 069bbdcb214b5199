/** Reads the elements and the text of an XML file. It ignores attributes and namespaces, and the DTD that a DOCTYPE names. */
import { createRequire } from 'node:module';
import type * as Xml from '@rgrove/parse-xml';
import { InputError } from '../../../text/input-error.js';

export interface XmlElement {
  readonly name: string;
  readonly children: readonly XmlElement[];
  readonly text: string;
}

const depthMax = 100;
/** Bounds the parser's time and memory. A job with its trigger has about 30 tags. */
const tagsMax = 1_000_000;
const noDoctype = 'a DOCTYPE with its own declarations is not supported: remove it, and write out its entities';

/** Returns the root element. The parser never expands the entities of a DOCTYPE, and never loads another file. */
export function readXml(given: string, file: string): XmlElement {
  if (given.split('<', tagsMax + 2).length > tagsMax + 1) {
    throw new InputError(`${file} has more than ${tagsMax} tags, which is the limit: split it`);
  }
  // A declaration must be the very first text, but a comment or a code fence may have stood before it.
  const text = given.replace(/^\s*<\?xml\s[^<>]*>/, (start) => start.replace(/.+/g, ''));
  // Loaded here, so that other commands start without it.
  const xml: typeof Xml = createRequire(import.meta.url)('@rgrove/parse-xml');
  const refusal = (at: number, problem: string): Error =>
    new InputError(`${file}, line ${text.slice(0, at).split('\n').length}: ${problem}`);
  const tooDeep = new InputError(
    `${file} has more than ${depthMax} levels of elements, which is the limit: correct it`,
  );
  const elementOf = ({ name, children }: Xml.XmlElement, depth: number): XmlElement => {
    if (depth > depthMax) throw tooDeep;
    return {
      name: name.slice(name.indexOf(':') + 1),
      children: children.filter((node) => node instanceof xml.XmlElement).map((each) => elementOf(each, depth + 1)),
      text: children.map((node) => (node instanceof xml.XmlText ? node.text : '')).join(''),
    };
  };
  try {
    const { root, children } = xml.parseXml(text, { preserveDocumentType: true });
    if (children.some((node) => node instanceof xml.XmlDocumentType && node.internalSubset?.trim())) {
      throw refusal(text.indexOf('<!DOCTYPE'), noDoctype);
    }
    return elementOf(root!, 1);
  } catch (error) {
    if (error instanceof RangeError) throw tooDeep;
    if (!(error instanceof xml.XmlError)) throw error;
    const cause = error.message.replace(/ \(line \d+, column \d+\)\n.*/s, '').slice(0, 100);
    throw refusal(unitsOf(text, error.pos), `this is not valid XML (${cause}): correct it`);
  }
}

/** Returns the length in UTF-16 code units of the first `count` code points. */
function unitsOf(text: string, count: number): number {
  let at = 0;
  for (let i = 0; i < count; i++) at += text.codePointAt(at)! > 0xffff ? 2 : 1;
  return at;
}
