/** Selects files by shell patterns: `*`, `?`, `[…]`, `{…,…}`, and `**` for any number of folders. */
import { join, posix, resolve } from 'node:path';
import picomatch from 'picomatch';
import type { Selection } from '../follow/listing.js';
import { listFolder } from '../runtime/node/log-files.js';
import { withSlashes } from '../runtime/node/slashes.js';
import { InputError } from '../text/input-error.js';

const rangeValuesMax = 10_000;

/** Escapes `(`, `)` and `|`, so that they are ordinary characters, as in shell patterns. */
const escaped = (pattern: string): string =>
  pattern.replace(/\\.|[()|]/g, (text) => (text.length === 1 ? `\\${text}` : text));

/** Converts `{8..11}` and `{a..c}` to a regular expression. */
function expandRange(from: string, to: string): string {
  if (!/^\d{1,15}$/.test(from) || !/^\d{1,15}$/.test(to)) return `[${from}-${to}]`;
  const [first, last] = [Number(from), Number(to)].sort((a, b) => a - b) as [number, number];
  if (last - first >= rangeValuesMax) {
    throw new InputError(`{${from}..${to}} has more than ${rangeValuesMax} values: use * or [0-9] instead`);
  }
  const width = /^0\d/.test(from) ? from.length : 0;
  return `(?:${Array.from({ length: last - first + 1 }, (_, i) => String(first + i).padStart(width, '0')).join('|')})`;
}

function compile(pattern: string, dot = false): (path: string) => boolean {
  const test = picomatch(escaped(pattern), { dot, posix: true, noextglob: true, nonegate: true, expandRange });
  return (path) => test(path);
}

/**
 * Returns a function that tests whether an absolute path matches any of `patterns`. A pattern without `/` is matched
 * against the file name. A pattern with `/` is matched against the path, and also matches everything inside a matching
 * folder. A relative pattern can match at any depth.
 */
export function pathTest(patterns: readonly string[]): (path: string) => boolean {
  const tests = patterns.flatMap((pattern) => {
    if (!pattern.includes('/')) {
      const test = compile(pattern, true);
      return (path: string) => test(posix.basename(path));
    }
    const whole = (pattern.startsWith('/') ? pattern.slice(1) : `**/${pattern}`).replace(/\/$/, '');
    return [whole, `${whole}/**`].map((each) => {
      const test = compile(each || '**', true);
      return (path: string) => test(path.replace(/^\//, ''));
    });
  });
  return (path) => tests.some((test) => test(path));
}

/**
 * Splits a list such as `a.log,b.log` at the commas outside of braces and brackets. The result also has the whole text,
 * because a name can contain a comma.
 */
export function listedPatterns(text: string): string[] {
  const parts = [''];
  let depth = 0;
  for (const [token] of text.matchAll(/\\.|\[[^\]]+\]|./gs)) {
    if (token === '{') depth++;
    else if (token === '}' && depth > 0) depth--;
    if (token === ',' && depth === 0) parts.push('');
    else parts[parts.length - 1] += token;
  }
  return [...new Set([text, ...parts.map((part) => part.trim()).filter((part) => part !== '')])];
}

/**
 * Like `pathTest`, but a name without wildcards also matches a folder. Only folders below the common start of the
 * absolute patterns `selected` count. Otherwise, to exclude a file named `log` would exclude all of /var/log.
 */
export function exclusionTest(excluded: readonly string[], selected: readonly string[]): (path: string) => boolean {
  const [first = [], ...others] = selected.map((pattern) => pattern.split('/').slice(0, -1));
  const end = first.findIndex((part, i) => hasWildcard(part) || others.some((other) => other[i] !== part));
  const start = (end === -1 ? first : first.slice(0, end)).join('/');
  const names = excluded.filter((pattern) => !/[/*?[]/.test(pattern.replace(/\\./g, '')));
  return pathTest([...excluded, ...names.map((name) => `${start}/**/${name}/`)]);
}

const hasWildcard = (part: string): boolean => /[*?[{]/.test(part.replace(/\\./g, ''));

/** Resolves `pattern` against `folder`. Escapes the pattern characters in `folder`, so that they match literally. */
export function absolutePattern(pattern: string, folder: string): string {
  // On Windows a backslash separates names, so NUL marks the escapes until the path is resolved.
  const marked = withSlashes(folder).replace(/[*?[\]{}\\]/g, '\0$&');
  return withSlashes(resolve(marked, pattern)).replaceAll('\0', '\\');
}

/**
 * Selects the files that match one of `patterns` and are not excluded. The patterns must be absolute. As in shells, `*`
 * doesn't match a leading dot, and `**` doesn't follow links to folders.
 */
export function selectionOf(patterns: readonly string[], isExcluded: (path: string) => boolean): Selection {
  const tests = patterns.map((pattern) => compile(pattern));
  const walks = patterns.map((pattern) => {
    const parts = pattern.split('/');
    const first = parts.findIndex((part, i) => i === parts.length - 1 || hasWildcard(part));
    const rest = parts.slice(first);
    // If braces contain a slash, the pattern can't be split into folder names, so search all subfolders.
    const steps = /\{[^}]*\//.test(rest.join('/'))
      ? ['**']
      : rest.filter((step, i) => step === '**' || i < rest.length - 1);
    const start = parts.slice(0, first).join('/').replace(/\\(.)/g, '$1');
    const root = /^(?:[a-z]:)?$/i.test(start) ? `${start}/` : start;
    return { root, steps: steps.map((step) => (step === '**' ? undefined : compile(step))) };
  });
  return {
    matches: (path) => tests.some((test) => test(path)) && !isExcluded(path),
    isExcluded,
    folders(failed) {
      const folders = new Set<string>();
      const walk = (folder: string, steps: readonly (((name: string) => boolean) | undefined)[]): void => {
        if (steps.length === 0) return void folders.add(folder);
        const [step, ...rest] = steps;
        if (step === undefined) walk(folder, rest);
        try {
          for (const { name, kind } of listFolder(folder)) {
            const isEntered =
              step === undefined ? kind === 'folder' && name[0] !== '.' : kind !== 'other' && step(name);
            if (isEntered) walk(withSlashes(join(folder, name)), step === undefined ? steps : rest);
          }
        } catch (error) {
          failed(folder, error);
        }
      };
      for (const { root, steps } of walks) walk(root, steps);
      return folders;
    },
  };
}
