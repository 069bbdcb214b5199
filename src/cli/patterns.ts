/** Selects files by shell patterns: `*`, `?`, `[…]`, `{…,…}`, and `**` for any number of folders. */
import { posix } from 'node:path';
import picomatch from 'picomatch';
import type { Selection } from '../follow/listing.js';
import { listFolder } from '../runtime/node/log-files.js';

/** Returns a test for absolute paths. A pattern without `/` is compared with the name of the file. */
export function pathTest(patterns: readonly string[]): (path: string) => boolean {
  const tests = patterns.map((pattern) => {
    const test = picomatch(pattern, { dot: true });
    return pattern.includes('/') ? test : (path: string) => test(posix.basename(path));
  });
  return (path) => tests.some((test) => test(path));
}

/** Makes a pattern absolute. Special characters in `folder` stay literal. */
export function absolutePattern(pattern: string, folder: string): string {
  return posix.resolve(folder.replace(/[*?[\]{}()!+@|\\]/g, '\\$&'), pattern);
}

/** `patterns` are absolute. As in shells, `*` doesn't match a leading dot, and `**` doesn't follow links to folders. */
export function selectionOf(patterns: readonly string[], isExcluded: (path: string) => boolean): Selection {
  const isMatch = picomatch([...patterns]);
  const walks = patterns.map((pattern) => {
    const { base, glob } = picomatch.scan(pattern, { unescape: true });
    if (glob === '') return { root: posix.dirname(base), steps: [] };
    // Braces may contain slashes.
    const steps = /\{[^}]*\//.test(glob)
      ? ['**']
      : glob.split('/').filter((step, i, all) => step === '**' || i < all.length - 1);
    return { root: base || '/', steps: steps.map((step) => (step === '**' ? undefined : picomatch(step))) };
  });
  return {
    matches: (path) => isMatch(path) && !isExcluded(path),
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
            if (isEntered) walk(posix.join(folder, name), step === undefined ? steps : rest);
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
