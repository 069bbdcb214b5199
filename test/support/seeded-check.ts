/**
 * fast-check with a fixed seed, so that a failure can be reproduced on every machine. Set SEED=N to use another seed.
 * In the quick suite, `assert` draws fewer cases.
 */
import fc from 'fast-check';
import { cases } from './cases.js';

const defaultRuns = 100;

fc.configureGlobal({ ...fc.readConfigureGlobal(), seed: Number(process.env['SEED'] ?? 1) });

const { assert } = fc;
function assertCases<T>(property: fc.IRawProperty<T>, settings: fc.Parameters<T> = {}): Promise<void> | void {
  return assert(property, { ...settings, numRuns: cases(settings.numRuns ?? defaultRuns) });
}

const seeded: typeof fc = { ...fc, assert: assertCases as typeof assert };
export default seeded;
