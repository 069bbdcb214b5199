/** Writes types and signatures as Markdown, with links, and without helper types. */
import { definitions, fragments, replacements } from './helper-types.js';
import { commentOf, Kind, type Reference, type Reflection, type Type } from './typedoc.js';

export interface Declarations {
  readonly byId: ReadonlyMap<unknown, Reflection>;
  readonly exported: ReadonlySet<Reflection>;
  /** Returns a link to the declaration's section. */
  link(declaration: Reflection): string;
}

/** Adds parentheses if the type would otherwise fall apart beside an operator. `loose` matches the weaker operators. */
function operand(text: string, loose = /[|&⇒]|^readonly /): string {
  let outer = text.replaceAll('=>', '⇒');
  for (const inner = /[([{<][^()[\]{}<>]*[)\]}>]/g; inner.test(outer);) outer = outer.replace(inner, '');
  return loose.test(outer) ? `(${text})` : text;
}

const angled = (texts: readonly string[]): string => (texts.length === 0 ? '' : `\\<${texts.join(', ')}>`);

export const optionalName = ({ name, flags }: Reflection): string => (flags.isOptional ? `${name}?` : name);

/** False for an optional parameter or property of type `undefined`, which only makes the compiler refuse a wrong call. */
export const isUsable = ({ flags, type }: Reflection): boolean =>
  !(flags.isOptional && type?.type === 'intrinsic' && type.name === 'undefined');

export class TypePrinter {
  /** The fields with a doc comment in the object types that were written so far. */
  readonly fields: Set<Reflection> = new Set();
  readonly #declarations: Declarations;
  readonly #path: string;
  /** The type arguments of the alias whose definition is being written. */
  #arguments: ReadonlyMap<string, string> = new Map();

  /** `path` names what is written, for errors. */
  constructor(declarations: Declarations, path: string) {
    this.#path = path;
    this.#declarations = declarations;
  }

  /** The type of an alias, a constant or a property. `path` is its name, after that of its owner. */
  definition(path: string, { type, children, signatures }: Reflection): string {
    const simpler = definitions.get(path);
    if (simpler === undefined) return type === undefined ? this.#object(children, signatures) : this.#type(type);
    for (const part of type?.type === 'intersection' ? type.types : []) {
      if (part.type === 'reflection') this.#type(part);
    }
    return this.#template(simpler, []);
  }

  /** `result` is what stands between the parameters and the return type. */
  signature({ typeParameters = [], parameters = [], type }: Reflection, result: ': ' | ' => '): string {
    const list = parameters
      .filter(isUsable)
      .map((each) => `${each.flags.isRest ? '...' : ''}${optionalName(each)}: ${this.#type(each.type!)}`)
      // A rest parameter with named members reads best as those members.
      .map((text) => text.replace(/^\.\.\.\w+: \[(\w+\??: .*)\]$/, '$1'));
    const text = `(${list.join(', ')})${result}${this.#type(type!)}`;
    return this.typeParameters(typeParameters.filter(({ name }) => new RegExp(`\\b${name}\\b`).test(text))) + text;
  }

  /** The constraints of task maps and processor names are left out: each page's introduction explains them. */
  typeParameters(parameters: readonly Reflection[] = []): string {
    return angled(
      parameters.map(({ name, type, default: usual }) => {
        if (type !== undefined) return /^[TP]$/.test(name) ? name : `${name} extends ${this.#type(type)}`;
        return usual?.type === 'intrinsic' && /^(number|string)$/.test(usual.name) ? `${name} = ${usual.name}` : name;
      }),
    );
  }

  #type(type: Type): string {
    switch (type.type) {
      case 'reference':
        return this.#reference(type);
      case 'intrinsic':
        return type.name;
      case 'literal':
        return typeof type.value === 'string' ? `'${type.value}'` : String(type.value);
      case 'templateLiteral':
        return `\\\`${type.head}${type.tail.map(([part, text]) => `\${${this.#type(part)}}${text}`).join('')}\\\``;
      case 'union':
        return type.types.map((each) => operand(this.#type(each), /⇒/)).join(' | ');
      case 'intersection':
        return type.types.map((each) => operand(this.#type(each), /[|⇒]/)).join(' & ');
      case 'array':
        return `${operand(this.#type(type.elementType))}[]`;
      case 'tuple':
        return `[${(type.elements ?? []).map((each) => this.#type(each)).join(', ')}]`;
      case 'namedTupleMember':
        return `${type.name}${type.isOptional ? '?' : ''}: ${this.#type(type.element)}`;
      case 'typeOperator':
        return `${type.operator} ${operand(this.#type(type.target))}`;
      case 'indexedAccess':
        return this.#elementOf(type.objectType) ?? `${this.#type(type.objectType)}[${this.#type(type.indexType)}]`;
      case 'query':
        return `typeof ${this.#reference(type.queryType)}`;
      case 'predicate':
        return `${type.name} is ${this.#type(type.targetType)}`;
      case 'reflection':
        return this.#object(type.declaration.children, type.declaration.signatures);
      default:
        throw new Error(`a ${type.type} type in ${this.#path} needs an entry in scripts/reference/helper-types.ts`);
    }
  }

  /** For `(typeof list)[number]`, returns the union of the list's values. */
  #elementOf(list: Type): string | undefined {
    const constant = list.type === 'query' ? this.#declarations.byId.get(list.queryType.target)?.type : undefined;
    if (constant?.type !== 'typeOperator' || constant.target.type !== 'tuple') return undefined;
    return this.#type({ type: 'union', types: constant.target.elements! });
  }

  #object(members: readonly Reflection[] = [], signatures: readonly Reflection[] = []): string {
    if (signatures[0] !== undefined) return this.signature(signatures[0], ' => ');
    const texts = members.filter(isUsable).map((member) => {
      if (commentOf(member) !== '') this.fields.add(member);
      return `${optionalName(member)}: ${this.definition('', member)}`;
    });
    return `{ ${texts.join('; ')} }`;
  }

  #reference({ name, target, typeArguments = [], refersToTypeParameter }: Reference): string {
    if (refersToTypeParameter) return this.#arguments.get(name) ?? name;
    const replacement = replacements.get(name);
    if (replacement !== undefined) return this.#template(replacement, typeArguments);
    const texts = typeArguments.map((each) => this.#type(each));
    const declaration = this.#declarations.byId.get(target);
    if (declaration === undefined) return name + angled(texts);
    if (fragments.has(name)) return this.#object(declaration.children);
    if (declaration.kind !== Kind.ALIAS || this.#declarations.exported.has(declaration))
      return this.#declarations.link(declaration) + angled(texts);
    const outer = this.#arguments;
    this.#arguments = new Map(texts.map((text, i) => [declaration.typeParameters![i]!.name, text]));
    const text = this.definition(name, declaration);
    this.#arguments = outer;
    return text;
  }

  #template(template: string, typeArguments: readonly Type[]): string {
    return template.replaceAll('<', '\\<').replace(/\$(\d)|\b[A-Z]\w+/g, (word, index: string | undefined) => {
      if (index !== undefined) return this.#type(typeArguments[Number(index)]!);
      const declaration = [...this.#declarations.exported].find(({ name }) => name === word);
      return declaration === undefined ? word : this.#declarations.link(declaration);
    });
  }
}
