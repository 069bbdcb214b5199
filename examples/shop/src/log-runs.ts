import { Logger } from '@nestjs/common';
import { type Middleware, Suspended } from 'taskd/worker';

const logger = new Logger('Runs');

/** Writes one line for each call of any processor. */
export const logRuns: Middleware = async (_args, { processor, runId, attempt }, next) => {
  const name = `${processor} ${runId}, attempt ${attempt},`;
  try {
    await next();
    logger.log(`${name} has succeeded`);
  } catch (error) {
    if (error instanceof Suspended) logger.log(`${name} waits`);
    else logger.warn(`${name} has failed: ${error}`);
    throw error;
  }
};
