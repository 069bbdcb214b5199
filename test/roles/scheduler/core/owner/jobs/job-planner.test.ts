import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { JobPlanner, planJob } from '../../../../../../src/roles/scheduler/core/owner/jobs/job-planner.js';
import { Job } from '../../../../../../src/roles/scheduler/core/tables/jobs/job-table.js';
import t from '../../../../../support/tap.js';

t.test("a job with missed 'skip' gets runs even if each decision takes longer than its interval", async (t) => {
  const planner = new JobPlanner(planJob, { queues: { app: () => ({ calendars: new Map() }) } } as never);
  const job = new Job(0, 1, 'j');
  job.policy = new taskd.JobPolicy({ everyMs: 100, missed: taskd.Missed.MISSED_SKIP });
  job.put = new taskd.JobPut({ jobPolicy: job.policy });
  job.nextFireMs = 1_000;
  const ran: number[] = [];
  for (let wallMs = 1_250; wallMs <= 2_000; wallMs += 250) {
    const { fireMs, nextFireMs, skip } = planner.due(job, wallMs);
    if (skip === undefined) ran.push(fireMs);
    job.nextFireMs = nextFireMs;
  }
  t.same(ran, [1_200, 1_700]);
});
