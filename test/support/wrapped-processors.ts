/** Processors that the tests of middleware run inline, in threads and in processes. */
import { z } from 'zod';
import { type ProcessorContext, RetryAfter, type SchemaProcessor } from '../../src/worker/worker.js';

export const work: SchemaProcessor<unknown, { way: string }, unknown, ProcessorContext> = {
  schema: z.object({ way: z.string().trim() }),
  async run({ way }, { attempt, waitFor }) {
    if (way === 'later' && attempt === 1) throw new RetryAfter(0, 'busy');
    if (way === 'fail') throw Object.assign(new Error('gone'), { status: 404 });
    if (way === 'bytes') return Buffer.from('[ 1 ]');
    if (way === 'wait') await waitFor('go');
    return { way };
  },
};
