/** Hooks that create what an operation works on, and return its variables. */
import { parseRunId } from '../../../../src/model/run-id.js';
import type { Values } from '../row.js';
import type { Stage } from '../stage.js';

/** A run that no worker takes. `offset` is its id in the protocol. */
export async function waitingRun(
  { client }: Stage,
  { app, fresh = 'p' }: Values,
  settings: object = {},
): Promise<Values> {
  const { id } = await client.runs.submit(app, { processor: fresh, ...settings });
  return { id, offset: parseRunId(id).run };
}

/** A run that a new HTTP worker has taken. `post` sends a request of that worker about the run. */
export async function takenRun(stage: Stage, { app, fresh = 'p' }: Values, settings: object = {}): Promise<Values> {
  const run = await waitingRun(stage, { app, fresh }, settings);
  const profile = { processors: [fresh], steps: true, resumable: true };
  const { id: worker } = await stage.http('POST', `/apps/${app}/workers`, profile);
  const [{ leaseToken }] = (await stage.http('POST', `/workers/${worker}/take`, {})).runs;
  const post = (path: string, body: object): Promise<unknown> =>
    stage.http('POST', `/workers/${worker}/${path}`, { leaseToken, ...body });
  return { ...run, worker, leaseToken, post };
}

/** A run that has stored the steps `pack` and `ship`, has emitted two values, and has ended with `report`. */
async function endedRun(stage: Stage, variables: Values, report: object): Promise<Values> {
  const run = await takenRun(stage, variables);
  for (const name of ['pack', 'ship']) await run.post('steps', { name });
  await run.post('output', { index: 0, values: [{ value: 'value-1' }, { value: 'value-2' }] });
  await run.post('reports', report);
  await stage.http('DELETE', `/workers/${run.worker}`);
  return { ...run, cursor: (await stage.http('GET', `/runs/${run.id}/output`)).values[0].cursor };
}

export const succeededRun = (stage: Stage, variables: Values): Promise<Values> =>
  endedRun(stage, variables, { result: 'done' });

export const deadRun = (stage: Stage, variables: Values): Promise<Values> =>
  endedRun(stage, variables, { error: 'no', final: true });

export async function dailyJob({ client }: Stage, { app, fresh: job = 'daily' }: Values): Promise<Values> {
  const { version } = await client.jobs.put(app, job, { processor: 'p', cron: '0 0 * * *', paused: true });
  return { job, version };
}

export async function budget({ client }: Stage, { app }: Values): Promise<Values> {
  await client.budgets.put(app, 'tokens', { concurrency: 1_000 });
  return { budget: 'tokens' };
}
