/**
 * Installs programs for `.ci/run` into the cache.
 *   node build/scripts/cache/for-gate.js linters   Python's linters; prints their folder for the PATH
 *   node build/scripts/cache/for-gate.js shared    the programs that several long tests would otherwise install at once
 */
import { dirname } from 'node:path';
import { findWeed } from '../e2e/kafka/local-store.js';
import { python, withDependencies, withPackage } from './python.js';

const what = process.argv[2];
if (what === 'linters') {
  process.stdout.write(dirname(await withDependencies(python, ['requirements-lint.txt', 'requirements-django.txt'])));
} else if (what === 'shared') {
  await Promise.all([findWeed(), withPackage(python)]);
} else {
  throw new Error(`"${what}" is none of: linters, shared`);
}
