import { controlFrameBytesMax } from '../../../base/limits.js';
import { searchText } from '../../../base/search-text.js';
import type { Sliced } from '../../../base/sliced.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { pageSize } from '../../../runtime/paging.js';
import type { Job } from '../core/tables/jobs/job-table.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { jobView } from './run-view.js';

const jobsMax = 500;
/** How many jobs are checked between two breaks. */
const stepJobs = 1_000;
/** Size limit for the encoded jobs of a page, so that the page fits into a control frame. */
const bytesMax = controlFrameBytesMax / 2;

/** Collects one page of a shard's jobs, app by app. */
export class JobPage {
  readonly answer: { readonly jobs: taskd.JobView.$Properties[]; more: boolean } = { jobs: [], more: false };
  readonly #driver: ShardDriver;
  readonly #countMax: number;
  readonly #withArguments: boolean;
  readonly #matches: (job: Job) => boolean;
  #bytes = 0;

  constructor(
    driver: ShardDriver,
    countMax: number,
    withArguments: boolean,
    {
      text = '',
      failing = false,
      processor = '',
      isLinked = false,
    }: Partial<Pick<taskd.SearchJobsRequest, 'text' | 'failing' | 'processor' | 'isLinked'>> = {},
  ) {
    this.#driver = driver;
    this.#countMax = Math.min(countMax || jobsMax, pageSize(driver, jobsMax));
    this.#withArguments = withArguments;
    const part = searchText(text).trim();
    this.#matches = (job) =>
      (!failing || driver.core.views.isFailing(job)) &&
      (!isLinked || job.policy.after.length + job.policy.sharedWith.length > 0) &&
      (processor === '' || job.put!.processor === processor) &&
      (job.searched.includes(part) || searchText(job.put!.processor).includes(part));
  }

  /** Adds the app's matching jobs with `name > after`, as far as they fit. */
  *add(appId: number, app: string, after: string): Sliced {
    const { answer } = this;
    const { core, shard } = this.#driver;
    while (!answer.more) {
      const jobs = core.views.jobsAfter(appId, after, pageSize(this.#driver, stepJobs));
      if (jobs.length === 0) return;
      for (const { name } of jobs.filter(this.#matches)) {
        const view = jobView(shard, app, core.views.job(appId, name)!, this.#withArguments);
        this.#bytes += taskd.JobView.encode(view).len;
        answer.more = answer.jobs.length === this.#countMax || (this.#bytes > bytesMax && answer.jobs.length > 0);
        if (answer.more) return;
        answer.jobs.push(view);
      }
      after = jobs.at(-1)!.name;
      yield;
    }
  }
}
