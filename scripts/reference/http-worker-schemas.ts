/** The page with the fields of the HTTP worker protocol. Other schemas have their counterparts in the client's pages. */
import { anchorOf, code, type Page, page, plain, table } from './markdown.js';

interface Schema {
  readonly $ref?: string;
  readonly type?: string | readonly string[];
  readonly format?: string;
  readonly const?: string;
  readonly enum?: readonly string[];
  readonly allOf?: readonly Schema[];
  readonly anyOf?: readonly Schema[];
  readonly items?: Schema;
  readonly additionalProperties?: Schema;
  readonly properties?: Schemas;
  readonly required?: readonly string[];
  readonly default?: unknown;
  readonly description?: string;
}

export type Schemas = Readonly<Record<string, Schema>>;

const file = 'http-worker-fields.md';
const inClientPages: Readonly<Record<string, string>> = { JobDefinition: 'client-jobs.md#jobdefinition' };
/** A longer description stands once, and later fields link to it. */
const repeatedLengthMax = 60;

export class WorkerSchemas {
  readonly #schemas: Schemas;
  /** The blocks of each schema's section, in the order of first use. */
  readonly #sections = new Map<string, string[]>();
  /** For a field's name and description, the first schema that has them. */
  readonly #firstOwners = new Map<string, string>();

  /** `names` are the bodies and answers of the operations. Throws if a field has no description. */
  constructor(schemas: Schemas, names: readonly string[]) {
    this.#schemas = schemas;
    for (const name of names) this.#add(name);
  }

  /** The name of a schema for another page, as a link if this page has it. */
  link(name: string): string {
    return this.#sections.has(name) ? `[${name}](${file}#${anchorOf(name)})` : name;
  }

  page(): Page {
    return page(file, 'Fields for HTTP workers', 'the routes', [
      'The requests and answers of the [operations](http.md) under `/workers`. In an answer, a required field is always present.\n' +
        'The protocols of [HTTP workers](rules/http-workers.md) and of [their steps](rules/http-steps.md) say when to send what.',
      ...[...this.#sections.values()].flat(),
    ]);
  }

  #add(name: string): void {
    if (this.#sections.has(name)) return;
    const blocks = [`## ${name}`];
    this.#sections.set(name, blocks);
    const { properties = {}, required = [] } = this.#schemas[name]!;
    // Meanings come first, because a type adds further schemas, which must link back to this one.
    const fields = Object.entries(properties).map(([field, schema]) => ({
      field,
      schema,
      meaning: this.#meaning(name, field, schema),
    }));
    const rows = fields.map(({ field, schema, meaning }) => [
      code(field),
      this.#type(schema),
      required.includes(field) ? 'yes' : 'no',
      meaning,
    ]);
    blocks.push(table(['field', 'type', 'required', 'meaning'], rows));
  }

  #meaning(owner: string, field: string, { description, default: fallback }: Schema): string {
    if (description === undefined) throw new Error(`${owner}.${field} needs a description`);
    const key = `${field} ${description}`;
    const first = this.#firstOwners.get(key) ?? owner;
    this.#firstOwners.set(key, first);
    if (first !== owner && description.length > repeatedLengthMax) return `As in [${first}](#${anchorOf(first)}).`;
    const text = `${plain(description).replace(/"([^"]+)"/g, '`$1`')}.`;
    const isEmpty = !fallback || Array.isArray(fallback);
    return isEmpty ? text : `${text} Default: ${code(JSON.stringify(fallback))}.`;
  }

  #type(schema: Schema): string {
    if (schema.$ref !== undefined) return this.#namedType(schema.$ref.split('/').at(-1)!);
    const choices = schema.enum ?? (schema.const === undefined ? undefined : [schema.const]);
    if (choices !== undefined) return choices.map(code).join(', ');
    const parts = schema.anyOf ?? schema.allOf;
    if (parts !== undefined) return parts.map((part) => this.#type(part)).join(' or ');
    const names = [schema.type ?? 'any JSON'].flat().map((type) => {
      if (type === 'array') return `list of ${this.#type(schema.items!)}`;
      if (type === 'string' && schema.format === 'date-time') return 'time';
      const values = type === 'object' && schema.properties === undefined ? schema.additionalProperties : undefined;
      return values === undefined ? type : `map of ${this.#type(values)}`;
    });
    return names.join(' or ');
  }

  /** Only objects with fields get a section. */
  #namedType(name: string): string {
    if (name in inClientPages) return `[${name}](${inClientPages[name]})`;
    const schema = this.#schemas[name]!;
    if (schema.properties === undefined) return this.#type(schema);
    this.#add(name);
    return `[${name}](#${anchorOf(name)})`;
  }
}
