import { join } from 'node:path';
import { buildSync } from 'esbuild';

/** Loads a module of the console, which the build only bundles for browsers. */
export function bundled<T>(file: string): Promise<T> {
  const { outputFiles } = buildSync({
    entryPoints: [join(import.meta.dirname, '../../../../src/admin/console', file)],
    bundle: true,
    format: 'esm',
    write: false,
  });
  return import(`data:text/javascript,${encodeURIComponent(outputFiles[0]!.text)}`);
}
