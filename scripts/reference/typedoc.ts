/** Runs TypeDoc on the published type declarations, and describes the part of its JSON that the reference uses. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { root } from '../support/programs.js';

const cwd = join(root, 'scripts', 'tools');

/** Values of TypeDoc's `ReflectionKind`. */
export const Kind = { MODULE: 2, VARIABLE: 32, FUNCTION: 64, CLASS: 128, PROPERTY: 1_024, ALIAS: 2_097_152 } as const;

type Parts = readonly { readonly text: string }[];

/** A module, a declaration, a member, a signature or a parameter. */
export interface Reflection {
  readonly id: number;
  readonly name: string;
  readonly kind: number;
  readonly flags: { readonly isOptional?: true; readonly isRest?: true };
  readonly comment?: {
    readonly summary: Parts;
    readonly blockTags?: readonly { readonly tag: string; readonly content: Parts }[];
  };
  /** For a type parameter, this is its constraint. */
  readonly type?: Type;
  /** The default of a type parameter. */
  readonly default?: Type;
  readonly typeParameters?: readonly Reflection[];
  readonly parameters?: readonly Reflection[];
  readonly children?: readonly Reflection[];
  readonly signatures?: readonly Reflection[];
  readonly getSignature?: Reflection;
  readonly extendedTypes?: readonly Type[];
  /** Set if an earlier entry point exports this too: the id that it has there. */
  readonly target?: number;
}

export interface Reference {
  readonly type: 'reference';
  readonly name: string;
  /** The id of the declaration, if that belongs to taskd. */
  readonly target: unknown;
  readonly typeArguments?: readonly Type[];
  readonly refersToTypeParameter?: true;
}

export type Type =
  | Reference
  | { readonly type: 'intrinsic'; readonly name: string }
  | { readonly type: 'literal'; readonly value: unknown }
  | { readonly type: 'templateLiteral'; readonly head: string; readonly tail: readonly [Type, string][] }
  | { readonly type: 'union' | 'intersection'; readonly types: readonly Type[] }
  | { readonly type: 'array'; readonly elementType: Type }
  | { readonly type: 'tuple'; readonly elements?: readonly Type[] }
  | { readonly type: 'namedTupleMember'; readonly name: string; readonly isOptional: boolean; readonly element: Type }
  | { readonly type: 'typeOperator'; readonly operator: string; readonly target: Type }
  | { readonly type: 'indexedAccess'; readonly objectType: Type; readonly indexType: Type }
  | { readonly type: 'query'; readonly queryType: Reference }
  | { readonly type: 'predicate'; readonly name: string; readonly targetType: Type }
  | { readonly type: 'reflection'; readonly declaration: Reflection }
  | { readonly type: 'conditional' | 'mapped' };

export async function installTypeDoc(): Promise<void> {
  await promisify(execFile)(process.execPath, ['install.cjs'], { cwd });
}

/**
 * Returns a module for each of the declaration files `paths`, in their order. A module's own child module has the types
 * that it uses but doesn't export. TypeDoc writes its JSON to `file`.
 */
export async function readModules(paths: readonly string[], file: string): Promise<readonly Reflection[]> {
  await installTypeDoc();
  const argv = ['node_modules/typedoc/bin/typedoc', '--json', file, ...paths.map((path) => `../../${path}`)];
  await promisify(execFile)(process.execPath, argv, { cwd });
  return (JSON.parse(readFileSync(file, 'utf8')) as Reflection).children!;
}

const textOf = (parts: Parts): string => parts.map(({ text }) => text).join('');

/** The doc comment as Markdown; empty if there is none. */
export function commentOf({ comment }: Reflection): string {
  return textOf(comment?.summary ?? []).trim();
}
