/** Reads YAML files of settings that contain secrets. Errors give the line number but never quote a secret. */
import { dirname, resolve } from 'node:path';
import { type Document, isNode, isScalar, Scalar, visit } from 'yaml';
import { z } from 'zod';
import { withoutLineEnd } from '../base/secrets.js';
import type { Environment } from '../runtime/process.js';
import { InputError } from './input-error.js';
import { readTextFile } from './text-file.js';
import { isMissing, typeError } from './type-errors.js';
import { parseYaml } from './yaml-document.js';
import { explain, misreading } from './yaml-faults.js';
import { entriesInBrackets } from './yaml-list.js';

const secretBytesMax = 64 * 1024;

/**
 * Parses `text`, the YAML content of the file `path`, and validates it with `schema`. Throws an `InputError`
 * for the first mistake. If a setting is unknown, the error refers the user to the documentation page `page`.
 */
export function parseSettingsFile<T>(text: string, path: string, schema: z.ZodType<T>, page: string): T {
  const { document, lines } = parseYaml(text, path, false);
  const fault = document.errors[0] ?? document.warnings[0];
  const problem = fault === undefined ? misreading(document, text) : explain(fault, text);
  if (problem !== undefined) {
    const { line } = lines.linePos(problem.offset);
    const why = withoutValue(problem.why, text.split('\n')[line - 1]!);
    throw new InputError(`${path}:${line} is not valid YAML: ${why}`);
  }
  keepAsTyped(document);
  const found = schema.safeParse(document.toJS({ maxAliasCount: 100 }) ?? {}, {
    error: (issue) => (isMissing(issue) ? missing : typeError(issue)),
  });
  if (found.success) return found.data;
  const [issue] = found.error.issues;
  const place = [...issue!.path] as (string | number)[];
  let node = document.getIn(place, true);
  // If a setting is missing, report the line of the enclosing object.
  for (let depth = place.length - 1; !isNode(node) && depth > 0; depth--)
    node = document.getIn(place.slice(0, depth), true);
  const line = isNode(node) && node.range != null ? lines.linePos(node.range[0]).line : 1;
  throw new InputError(`${path}:${line}${place.length === 0 ? '' : `, ${place.join('.')}`}: ${whyOf(issue!, page)}`);
}

/**
 * Undoes two YAML readings that would silently change a name. A number that prints differently than it was typed, such
 * as 007 or 1.0, becomes text. A list in brackets is also split at full-width commas.
 */
function keepAsTyped(document: Document): void {
  visit(document, {
    Scalar(_, node) {
      if (typeof node.value === 'number' && String(node.value) !== node.source) node.value = node.source;
    },
    Seq(_, list) {
      list.items = list.items.flatMap((item) => {
        if (!isScalar(item)) return [item];
        const entries = entriesInBrackets(item, list);
        return entries?.map((entry) => Object.assign(new Scalar(entry), { range: item.range })) ?? [item];
      });
    },
  });
}

/**
 * Prevents the error message `why` from revealing a secret. `line` is the YAML line with the error, and its value could
 * be a secret. If the message contains part of that value, returns a generic hint. Otherwise returns the message
 * unchanged.
 */
function withoutValue(why: string, line: string): string {
  const value = line.slice(line.indexOf(':') + 1);
  const isQuoted = value.split(/[\s"',{}[\]&*]+/).some((part) => part.length > 2 && why.includes(part));
  return isQuoted ? 'put quotes around the value' : why;
}

const missing = 'it is missing';

function whyOf(issue: z.core.$ZodIssue, page: string): string {
  if (issue.code === 'unrecognized_keys') return `there is no setting ${issue.keys.join(', ')}: see ${page}`;
  return issue.message;
}

/**
 * Returns a Zod error callback for a required setting. It reports an absent setting as missing, and any other invalid
 * value with `message`.
 */
export function unlessMissing(message: string): (issue: { readonly input?: unknown }) => string {
  return ({ input }) => (input === undefined ? missing : message);
}

/** Runs `parse`, and converts an `InputError` into a Zod issue. */
export function attempt<T>(context: z.RefinementCtx, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    context.addIssue({ code: 'custom', message: error.message.replace(/\.$/, '') });
    return z.NEVER;
  }
}

/**
 * Schema for a secret, written as literal text, `{ env: NAME }` or `{ file: PATH }`. PATH is relative to the folder of
 * the settings file `path`.
 */
export function secretSetting<T>(path: string, environment: Environment, parse: (text: string) => T): z.ZodType<T> {
  return z
    .union([z.string(), z.strictObject({ env: z.string() }), z.strictObject({ file: z.string() })], {
      error: unlessMissing('must be text in quotes, { env: NAME } or { file: PATH }'),
    })
    .transform((value, context) =>
      attempt(context, () =>
        parse(typeof value === 'string' ? withoutLineEnd(value) : lookUp(value, dirname(path), environment)),
      ),
    );
}

function lookUp(source: { env: string } | { file: string }, folder: string, environment: Environment): string {
  if ('env' in source) {
    const value = environment[source.env]?.trim();
    if (value) return value;
    throw new InputError(`the environment variable ${source.env} is not set`);
  }
  const value = readTextFile(resolve(folder, source.file), secretBytesMax).trim();
  if (value !== '') return value;
  throw new InputError(`the file ${source.file} is empty`);
}
