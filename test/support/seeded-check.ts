/**
 * fast-check with a fixed seed, so that a failure can be reproduced on every machine. Set SEED=N to use another seed.
 * In the quick suite, `assert` draws fewer cases.
 */
import * as fc from 'fast-check';
import { cases } from './cases.js';

const defaultRuns = 100;

fc.configureGlobal({ ...fc.readConfigureGlobal(), seed: Number(process.env['SEED'] ?? 1) });

function assert<T>(property: fc.Property<T>, settings: fc.Parameters<T> = {}): Promise<void> {
  return fc.assert(property, { ...settings, numRuns: cases(settings.numRuns ?? defaultRuns) });
}

const seeded: typeof fc = { ...fc, assert };
export default seeded;
