/** DBOS in the benchmark of steps, with a pool of 24 connections. */
import { DBOS } from '@dbos-inc/dbos-sdk';
import { increment, measureSteps } from '../../build/scripts/bench/steps-figures.js';
import { inFlight, seconds } from './peer.mjs';
import { peerOnPostgres } from './postgres.mjs';

const three = DBOS.registerWorkflow(
  async (n) => {
    const a = await DBOS.runStep(async () => increment(n), { name: 'a' });
    const b = await DBOS.runStep(async () => increment(a), { name: 'b' });
    return DBOS.runStep(async () => increment(b), { name: 'c' });
  },
  { name: 'three' },
);

await peerOnPostgres(async (systemDatabaseUrl) => {
  DBOS.setConfig({
    name: 'bench',
    systemDatabaseUrl,
    systemDatabasePoolSize: 24,
    runAdminServer: false,
    logLevel: 'error',
  });
  await DBOS.launch();
  try {
    return await measureSteps(inFlight, seconds, three);
  } finally {
    await DBOS.shutdown();
  }
});
