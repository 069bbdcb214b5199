import type { Command } from 'commander';
import type { ControlClient } from '../../../admin/operations/control-client.js';
import { ErrorCode, isTaskdError } from '../../../base/errors.js';
import type { Job } from '../../../model/job.js';
import type { Run } from '../../../model/run.js';
import { referenceText } from '../../../text/job-settings.js';
import { scheduleText } from '../../../text/job-views.js';
import type { Column } from '../../../text/output.js';
import { printable } from '../../../text/output.js';
import { parseChoice } from '../../../text/typed-text.js';
import { type JobAddress, jobKey, upstreamFirst, upstreamOf } from '../job-order.js';
import { appName, jobNames } from '../new-names.js';
import type { WithSession } from './session.js';

const formats = ['text', 'dot', 'mermaid'] as const;

const columns: readonly Column<GraphNode>[] = [
  ['JOB', ({ label }) => label],
  ['SCHEDULE', ({ job }) => (job === undefined ? '-' : scheduleText(job))],
  ['LAST RUN', ({ lastRun }) => lastRun?.id ?? '-'],
  ['STATE', ({ state }) => state],
  ['WAITS FOR', (node) => waitsFor(node) || '-'],
];

/**
 * Returns the job's `problem`, if it has one. Otherwise returns what its last run waits for, or else what its next fire
 * waits for.
 */
function waitsFor({ job, lastRun }: GraphNode): string {
  return job?.problem || lastRun?.waitsFor || job?.waitsFor || '';
}

function nodeJson(node: GraphNode): Record<string, unknown> {
  const { app, name, job, upstream, lastRun } = node;
  return {
    app,
    name,
    found: job !== undefined,
    paused: job?.paused ?? null,
    after: upstream.map((each) => ({ app: each.app, job: each.name })),
    ...(job?.afterAny && { afterAny: true }),
    lastRun: lastRun === undefined ? null : { id: lastRun.id, state: lastRun.state },
    waitsFor: waitsFor(node) || null,
  };
}

export function addJobGraph(jobs: Command, withSession: WithSession): void {
  jobs
    .command('graph <app> [name]')
    .description('show dependencies between jobs; with a name, only the jobs before and after that job')
    .option('--format <name>', 'text, dot (Graphviz) or mermaid', parseChoice(formats), 'text')
    .addHelpText(
      'after',
      '\nExamples:\n  taskctl jobs graph reports\n  taskctl jobs graph reports nightly --format dot | dot -Tsvg > jobs.svg',
    )
    .action((app: string, name: string | undefined, { format }: { format: string }, command: Command) => {
      if (format !== 'text' && command.optsWithGlobals()['json']) {
        command.error('error: --json and --format both set the format; give only one of them');
      }
      return withSession(async ({ client, output }) => {
        const names = name === undefined ? [await appName(client, app)] : await jobNames(client, app, name);
        const nodes = await loadGraph(client, names[0]!, names[1]);
        if (format === 'text') output.list(nodes, columns, nodeJson, `no job in ${app} runs before or after another`);
        else for (const line of format === 'dot' ? dotLines(nodes) : mermaidLines(nodes)) output.text(line);
        return undefined;
      });
    });
}

interface GraphNode extends JobAddress {
  /** The job's name for display. It has the form `APP::JOB` if the job is not in the app passed to `loadGraph`. */
  readonly label: string;
  readonly upstream: readonly JobAddress[];
  /** Undefined if the job doesn't exist, or if the caller's token has no right to view the job's app. */
  readonly job: Job | undefined;
  readonly lastRun: Run | undefined;
  /** Text to display: the state of the last run, or why no run is shown. Also says if the job is paused. */
  readonly state: string;
}

/** Looks up jobs and their dependencies. Loads the jobs of an app on first use, and caches them. */
class JobDirectory {
  readonly #client: ControlClient;
  readonly #apps = new Map<string, Map<string, Job> | undefined>();
  /** For each `jobKey`: the jobs that list this job in `after`. Covers only the apps loaded so far. */
  readonly #followers = new Map<string, JobAddress[]>();

  constructor(client: ControlClient, app: string, jobs: readonly Job[]) {
    this.#client = client;
    this.#add(app, jobs);
  }

  /** The jobs of an app by name. Undefined if the caller's token has no right to view the app. */
  async jobsOf(app: string): Promise<ReadonlyMap<string, Job> | undefined> {
    try {
      if (!this.#apps.has(app)) this.#add(app, await this.#client.jobs.list(app));
    } catch (error) {
      if (!isTaskdError(error, ErrorCode.NOT_FOUND, ErrorCode.FORBIDDEN)) throw error;
      this.#apps.set(app, error.code === ErrorCode.NOT_FOUND ? new Map() : undefined);
    }
    return this.#apps.get(app);
  }

  async upstream({ app, name }: JobAddress): Promise<JobAddress[]> {
    return upstreamOf(app, (await this.jobsOf(app))?.get(name)?.after);
  }

  async downstream(address: JobAddress): Promise<JobAddress[]> {
    const { sharedWith = [] } = (await this.jobsOf(address.app))?.get(address.name) ?? {};
    for (const app of sharedWith) await this.jobsOf(app);
    return this.#followers.get(jobKey(address)) ?? [];
  }

  #add(app: string, jobs: readonly Job[]): void {
    this.#apps.set(app, new Map(jobs.map((job) => [job.name, job])));
    for (const job of jobs) {
      for (const key of upstreamOf(app, job.after).map(jobKey)) {
        if (!this.#followers.has(key)) this.#followers.set(key, []);
        this.#followers.get(key)!.push(job);
      }
    }
  }
}

/**
 * Returns the job `name`, the jobs that it depends on (upstream), and those that depend on it (downstream), directly or
 * indirectly. Without `name`, starts from every job of the app that has an upstream or downstream job. In the result,
 * each job comes after its upstream jobs.
 */
async function loadGraph(client: ControlClient, app: string, name?: string): Promise<GraphNode[]> {
  const jobs = await client.jobs.list(app);
  const directory = new JobDirectory(client, app, jobs);
  const starts: JobAddress[] = name === undefined ? [] : [await client.jobs.get(app, name)];
  for (const job of name === undefined ? jobs : []) {
    if (job.after !== undefined || (await directory.downstream(job)).length > 0) starts.push(job);
  }
  const before = await reachable(starts, (job) => directory.upstream(job));
  const after = await reachable(starts, (job) => directory.downstream(job));
  const nodes: GraphNode[] = [];
  for (const address of new Map([...before, ...after]).values()) {
    const visible = await directory.jobsOf(address.app);
    const job = visible?.get(address.name);
    const lastRun = job && (await lastRunOf(client, job));
    const absence = visible === undefined ? 'no access' : job === undefined ? 'no such job' : 'no recent run';
    nodes.push({
      app: address.app,
      name: address.name,
      label: referenceText(address.app === app ? address.name : { app: address.app, job: address.name }),
      upstream: upstreamOf(address.app, job?.after),
      job,
      lastRun,
      state: `${lastRun?.state ?? absence}${job?.paused ? ', paused' : ''}`,
    });
  }
  return upstreamFirst(nodes);
}

async function reachable(
  starts: readonly JobAddress[],
  neighbors: (job: JobAddress) => Promise<JobAddress[]>,
): Promise<Map<string, JobAddress>> {
  const found = new Map(starts.map((job) => [jobKey(job), job]));
  // The loop also visits the entries that it adds.
  for (const job of found.values()) for (const next of await neighbors(job)) found.set(jobKey(next), next);
  return found;
}

async function lastRunOf(client: ControlClient, { app, name }: Job): Promise<Run | undefined> {
  const [run] = await client.runs.list(app, { job: name, limit: 1 });
  return run?.part === undefined ? run : client.runs.get(run.part.parent);
}

/** Returns each edge as the indexes of its two nodes. */
function edgesOf(nodes: readonly GraphNode[]): (readonly [from: number, to: number])[] {
  const indexes = new Map(nodes.map((node, index) => [jobKey(node), index]));
  return nodes.flatMap(({ upstream }, to) =>
    upstream.map(jobKey).flatMap((key) => (indexes.has(key) ? [[indexes.get(key)!, to] as const] : [])),
  );
}

function colorOf({ lastRun }: GraphNode): string {
  if (lastRun === undefined) return '#eeeeee';
  if (lastRun.state === 'SUCCEEDED') return '#d3f0d3';
  return lastRun.endedMs === 0 ? '#fdf0c2' : '#f8d0d0';
}

/** The lines of a Graphviz DOT file. Nodes have generated ids, so job names need escaping only in labels. */
function dotLines(nodes: readonly GraphNode[]): string[] {
  // Graphviz expands backslash sequences and HTML entities in labels.
  const escaped = (text: string): string => printable(text, ' ').replace(/["\\]/g, '\\$&').replaceAll('&', '&amp;');
  return [
    'digraph jobs {',
    '  rankdir=LR;',
    '  node [shape=box, style="rounded,filled"];',
    ...nodes.map(
      (node, i) => `  n${i} [label="${escaped(node.label)}\\n${node.state}", fillcolor="${colorOf(node)}"];`,
    ),
    ...edgesOf(nodes).map(([from, to]) => `  n${from} -> n${to}${nodes[to]!.job?.afterAny ? ' [style=dashed]' : ''};`),
    '}',
  ];
}

/** The lines of a Mermaid flowchart. */
function mermaidLines(nodes: readonly GraphNode[]): string[] {
  // Mermaid interprets HTML and Markdown in labels, so write special characters as decimal codes: `#` becomes `#35;`.
  const escaped = (text: string): string =>
    printable(text, ' ').replace(/[^\p{L}\p{N} /-]/gu, (character) => `#${character.codePointAt(0)};`);
  return [
    'flowchart LR',
    ...nodes.map((node, i) => `  n${i}["${escaped(node.label)}<br>${escaped(node.state)}"]`),
    ...edgesOf(nodes).map(([from, to]) => `  n${from} ${nodes[to]!.job?.afterAny ? '-.->' : '-->'} n${to}`),
    ...nodes.map((node, i) => `  style n${i} fill:${colorOf(node)},color:#000`),
  ];
}
