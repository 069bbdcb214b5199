/** Finds jobs across apps: asks the home shard of each app, and merges the answers. */

import type { AbortOptions } from '../../base/abortable.js';
import { invalid } from '../../base/errors.js';
import { compareTexts } from '../../base/lists.js';
import { checkBoolean, countLimit } from '../../base/option-values.js';
import { checkOptions, type OptionNames, shown } from '../../base/options.js';
import { anyShard, type Schedulers } from '../../link/schedulers.js';
import { type Job, jobOf } from '../../model/job.js';
import { checkName } from '../../model/job-definition.js';
import { catalogue } from '../../model/setting-catalogue.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { listApps, searchJobs } from '../../net/wire/methods.js';

/** Which jobs `jobs.search` returns. A job must match all that is given. */
export interface JobSearch extends AbortOptions {
  /** Only jobs of this app. Default: all apps that the token may see. */
  readonly app?: string;
  /**
   * Any part of the job's name, description, owner or processor. Case doesn't matter, and neither do full-width or
   * decomposed forms of a character.
   */
  readonly text?: string;
  /** Only jobs that run exactly this processor. */
  readonly processor?: string;
  /** True: only jobs whose last run is dead, or whose attempts keep failing. See `Job.failing`. */
  readonly failing?: boolean;
  /** True: only jobs with `after` or `sharedWith`. @internal */
  readonly isLinked?: boolean;
  /** Only jobs that sort after this one, such as the last job of the previous page. */
  readonly after?: Pick<Job, 'app' | 'name'>;
  /** Maximum number of jobs. Default: all. */
  readonly limit?: number;
}

export interface JobPage {
  readonly jobs: Job[];
  readonly hasMore: boolean;
}

type Position = Pick<Job, 'app' | 'name'>;

const pageMax = 500;
/** Each request to a shard asks for this many times as many jobs as the one before. */
const pageGrowth = 4;
const names: OptionNames<JobSearch> = {
  app: true,
  text: true,
  processor: true,
  failing: true,
  isLinked: true,
  after: true,
  limit: true,
  signal: true,
};

const compare = (a: Position, b: Position): number => compareTexts(a.app, b.app) || compareTexts(a.name, b.name);

/** @internal Ends early once the jobs have `bytesMax` of arguments. */
export async function searchPage(schedulers: Schedulers, search: JobSearch, bytesMax: number): Promise<JobPage> {
  checkSearch(search);
  const limit = countLimit(search.limit ?? Number.POSITIVE_INFINITY, 'limit');
  const {
    app,
    text = '',
    processor,
    failing = false,
    isLinked = false,
    after = { app: '', name: '' },
    signal,
  } = search;

  const deadline = schedulers.queryDeadline();
  const merge = async (shards: readonly number[], jobsTopicId = 0): Promise<JobPage> => {
    // Most jobs of a page usually come from one shard. So ask each shard for its share first, and for more as needed.
    const share = Math.ceil(Math.min(limit, pageMax) / shards.length);
    /** For each shard: the jobs that were read and not yet taken, last first, and its next page's start and size. */
    const sources = shards.map((shard) => ({ shard, read: [] as taskd.JobView[], after, size: share, more: true }));
    const jobs: Job[] = [];
    let bytes = 0;
    const readMore = async (source: (typeof sources)[number]): Promise<void> => {
      if (signal?.aborted) throw signal.reason;
      const { shard, after: last } = source;
      const countMax = Math.min(limit - jobs.length, source.size);
      source.size = Math.min(source.size * pageGrowth, pageMax);
      const start = { afterApp: last.app, after: last.name };
      const request = {
        shard,
        jobsTopicId,
        app: app ?? '',
        text,
        processor: processor ?? '',
        failing,
        isLinked,
        countMax,
      };
      const answer = await schedulers.ask(shard, searchJobs, { ...request, ...start }, deadline);
      deadline.renew();
      const views = answer.jobs as taskd.JobView[];
      source.read = views.toReversed();
      source.after = views.at(-1) ?? last;
      source.more = answer.more && views.length > 0;
    };
    while (jobs.length < limit && bytes < bytesMax) {
      await Promise.all(sources.filter(({ read, more }) => more && read.length === 0).map(readMore));
      const filled = sources.filter(({ read }) => read.length > 0);
      if (filled.length === 0) break;
      const view = filled.reduce((a, b) => (compare(a.read.at(-1)!, b.read.at(-1)!) < 0 ? a : b)).read.pop()!;
      jobs.push(jobOf(view));
      bytes += view.arguments.length;
    }
    return { jobs, hasMore: sources.some(({ read, more }) => more || read.length > 0) };
  };

  if (app !== undefined)
    return schedulers.queryApp(app, ({ shard, jobsTopicId }) => merge([shard], jobsTopicId), deadline);
  const { apps } = await schedulers.ask(anyShard, listApps, {}, deadline);
  return merge([...new Set((apps as taskd.AppInfo[]).map(({ shard }) => shard))]);
}

function checkSearch(search: JobSearch): void {
  checkOptions(search, 'jobs.search', names);
  const { text = '', processor, failing, after } = search;
  if (processor !== undefined) checkName(processor, 'the processor');
  checkBoolean(failing, 'failing');
  if (typeof text !== 'string') throw invalid(`text is ${shown(text)}: give a string`);
  if (text.length > catalogue.description.max!)
    throw invalid(`text has ${text.length} characters; at most ${catalogue.description.max} are allowed`);
  if (after !== undefined && (typeof after?.app !== 'string' || typeof after.name !== 'string'))
    throw invalid(`after is ${shown(after)}: give the last job of the previous page, or { app, name }`);
}
