/** Generates Python's models of the answers, and its filter of runs, from src/model/answers/. */
import { runConditions } from '../../src/model/answers/conditions.js';
import {
  type Answer,
  type Choice,
  helpIn,
  isAnswer,
  type JsonField,
  jsonFields,
  type PlainKind,
} from '../../src/model/answers/field.js';
import { type Attribute, type PythonClass, pythonClasses } from './python-classes.js';

export const pythonModelsFile = 'clients/python/src/taskd/_answers.py';
const lineLengthMax = 120;

interface PythonKind {
  readonly type: string;
  /** The function that converts a value of JSON. It returns None for None. */
  readonly convert?: string;
  /** The default in the class, which also stands for an absent field. */
  readonly zero?: string;
  /** `zero` also stands for "no value", so the attribute is never None. */
  readonly isAlwaysSet?: true;
}

const integer = { type: 'int', zero: '0' };
const any = { type: 'Any', zero: 'None', isAlwaysSet: true } as const;
const mapping = { zero: '{}', isAlwaysSet: true } as const;

const kinds: Readonly<Record<PlainKind, PythonKind>> = {
  ...{ text: { type: 'str', zero: '""' }, base64: { type: 'str' }, payload: any, json: any },
  ...{ number: { type: 'float', zero: '0.0' }, integer, count: integer, tally: { ...integer, isAlwaysSet: true } },
  ...{ boolean: { type: 'bool', zero: 'False' }, flag: { type: 'bool', zero: 'False', isAlwaysSet: true } },
  duration: { type: 'timedelta', convert: 'duration_of' },
  time: { type: 'datetime', convert: 'time_of' },
  rate: { type: 'tuple[int, timedelta]', convert: 'rate_of' },
  object: { type: 'dict[str, Any]', ...mapping },
  labels: { type: 'Mapping[str, str]', ...mapping },
  costs: { type: 'Mapping[str, int]', ...mapping },
  reason: { type: 'dict[str, Any]' },
};

/** The keywords of Python that are likely names of fields. */
const keywords = new Set(['as', 'async', 'class', 'for', 'from', 'global', 'if', 'import', 'in', 'is', 'try', 'with']);
const snake = (name: string): string => name.replace(/(?<=.)[A-Z]/g, '_$&').toLowerCase();

function nameOf({ json, kind }: JsonField): string {
  const name = snake(kind === 'duration' ? json.replace(/Ms$/, '') : json);
  return keywords.has(name) ? `${name}_` : name;
}

const readerOf = ({ name }: Answer): string => `${snake(name)}_of`;

function kindOf({ kind, isList }: JsonField): PythonKind {
  if (typeof kind === 'string') return kinds[kind];
  if (isAnswer(kind)) return { type: kind.name, convert: readerOf(kind) };
  return { type: isList ? 'str' : kind.choice };
}

function attributeOf(field: JsonField, isRequired: boolean): Attribute {
  const { type, convert, zero, isAlwaysSet } = kindOf(field);
  const { json, kind, isOptional, isNullable } = field;
  const hasHttpNames = kind === 'object' && !field.type!.includes('Record<');
  const help = hasHttpNames ? `${field.help}. The names and the units are those of the HTTP API` : field.help;
  const isSent = isRequired && !isOptional;
  const value = (usual: string): string =>
    isSent ? `raw["${json}"]` : `raw.get("${json}"${usual === 'None' ? '' : `, ${usual}`})`;
  if (field.isList) {
    const read = convert === undefined ? value('[]') : `[${convert}(each) for each in ${value('()')}]`;
    return { type: `list[${type}]`, default: '[]', read, help };
  }
  const hasValue = !isOptional && !isNullable && (zero !== undefined || (isRequired && kind !== 'time'));
  const usual = isAlwaysSet || hasValue ? (zero ?? 'None') : 'None';
  let read = convert === undefined ? value(usual) : `${convert}(${value(usual)})`;
  if (kind === 'payload') read = `shown_value(raw, "${json}")`;
  if (isAnswer(kind) && !hasValue) read = `${convert}(raw["${json}"]) if raw.get("${json}") else None`;
  return { type: isAlwaysSet || hasValue ? type : `${type} | None`, default: usual, read, help };
}

function docstring(answer: Answer, help: string): string {
  const lines = ['    """'];
  for (const [i, word] of helpIn(answer, help, nameOf).split(' ').entries()) {
    if (lines.at(-1)!.length + word.length + ' """'.length > lineLengthMax) lines.push(`    ${word}`);
    else lines[lines.length - 1] += i === 0 ? word : ` ${word}`;
  }
  return `${lines.join('\n')}${lines.length > 1 ? '\n    ' : ''}"""`;
}

function assignment(usual: string | undefined, isHidden: boolean): string {
  const factory = usual === '[]' ? 'list' : usual === '{}' ? 'dict' : undefined;
  if (!isHidden && factory === undefined) return usual === undefined ? '' : ` = ${usual}`;
  const given = usual === undefined ? [] : [factory ? `default_factory=${factory}` : `default=${usual}`];
  return ` = field(${[...given, ...(isHidden ? ['repr=False'] : [])].join(', ')})`;
}

/** The dataclass, and the function that reads it from JSON. */
export function classOf({ answer, own = {}, parameters, methods, ...order }: PythonClass): string {
  const required = order.required.split(' ');
  const positional = [...required, ...(order.optional?.split(' ') ?? [])];
  const fields = new Map(jsonFields(answer).map((field) => [nameOf(field), field]));
  const attributes = [...new Set([...positional, ...fields.keys()])].map((name) => {
    const field = fields.get(name);
    if (!field && !own[name]) throw new Error(`${answer.name}.${name} is released in Python: declare its field again`);
    return { name, ...(field && attributeOf(field, required.includes(name))), ...own[name] } as Attribute & {
      name: string;
    };
  });
  const lines = attributes.flatMap(({ name, type, default: usual, help, isHidden = false }, i) => [
    ...(i === positional.length ? ['    _: KW_ONLY'] : []),
    `    ${name}: ${type}${assignment(i < required.length ? undefined : usual, isHidden || i >= positional.length)}`,
    docstring(answer, help),
  ]);
  return `@dataclass(frozen=True)
class ${answer.name}:
${docstring(answer, answer.help)}

${[lines.join('\n'), ...(methods ? [methods] : [])].join('\n\n')}


def ${readerOf(answer)}(raw: dict[str, Any]${parameters ? `, ${parameters}` : ''}) -> ${answer.name}:
    return ${answer.name}(
${attributes.map(({ name, read }) => `        ${name}=${read},\n`).join('')}    )`;
}

function aliases(): string {
  const choices = pythonClasses
    .flatMap(({ answer }) => jsonFields(answer))
    .flatMap(({ kind, isList }): Choice[] => (typeof kind === 'string' || isAnswer(kind) || isList ? [] : [kind]));
  const aliasOf = ({ choice, values }: Choice): string =>
    `${choice}: TypeAlias = Literal[\n${values.map((value) => `    "${value}",\n`).join('')}]`;
  return [...new Set(choices)].map(aliasOf).join('\n');
}

/** A bulk action takes its app as a parameter, so only a search has that condition. */
function filter(): string {
  const conditionOf = (field: JsonField): string => {
    const one = field.kind === 'labels' ? 'Mapping[str, str | Sequence[str]]' : kindOf(field).type;
    return `    ${nameOf(field)}: ${field.isList ? `Sequence[${one}]` : one}\n${docstring(runConditions, field.help)}`;
  };
  const fields = jsonFields(runConditions);
  return `class RunSelector(TypedDict, total=False):
${docstring(runConditions, runConditions.help)}

${fields.flatMap((field) => (field.name === 'app' ? [] : conditionOf(field))).join('\n')}


class RunSearch(RunSelector, total=False):
    """The conditions of a search or a count."""

${conditionOf(fields.find(({ name }) => name === 'app')!)}`;
}

export function pythonModels(): string {
  const head = `# Don't edit this file: "npm run docs" generates it from src/model/answers/.
"""The server's answers, and the filter of runs."""

from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime, timedelta
from typing import Any, Literal, TypeAlias, TypedDict

from ._payloads import shown_value
from ._times import duration_of, rate_of, time_of

${aliases()}`;
  return `${[head, ...pythonClasses.map(classOf), filter()].join('\n\n\n')}\n`;
}
