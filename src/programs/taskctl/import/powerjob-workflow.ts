/** Converts a PowerJob workflow to one job per node. Root nodes get the schedule, and the other nodes get `after`. */
import { Draft, type ImportOptions } from './draft.js';
import { isEnabled, setArguments, setSchedule, setWork, warnOfAlarms } from './powerjob-settings.js';
import { Refusal, type Row } from './row.js';

export interface Workflow {
  readonly id: string;
  readonly row: Row;
  readonly app: string;
  /** The rows of job_info and workflow_node_info, by id. */
  readonly jobs: ReadonlyMap<string, Row>;
  readonly nodes: ReadonlyMap<string, Row>;
  /** Output: the conversion adds the ids of the jobs that the workflow uses. */
  readonly usedJobs: Set<string>;
}

const nodesMax = 1_000;

/**
 * Returns one draft for each enabled node. If any node can't be converted, returns a single refused draft instead,
 * because a partial workflow would behave differently.
 */
export function convertWorkflow(workflow: Workflow, options: ImportOptions): Draft[] {
  const whole = new Draft(`workflow ${workflow.id}`, workflow.app, workflow.row.word('wf_name'));
  let steps: Draft[] = [];
  whole.attempt(() => {
    steps = stepsOf(workflow, whole, options);
  });
  return whole.refusal === undefined ? steps : [whole];
}

function stepsOf(workflow: Workflow, whole: Draft, options: ImportOptions): Draft[] {
  const graph = workflow.row.object('pedag');
  const nodes = graph.objects('nodes');
  if (nodes.length === 0 || nodes.length > nodesMax) {
    throw new Refusal(`it has ${nodes.length} nodes, not 1 to ${nodesMax}`, 'create its jobs with --after');
  }
  const steps = new Map<string, Draft>();
  const before = new Map<string, Set<string>>();
  const used: string[] = [];
  for (const entry of nodes) {
    // In PowerJob 3, the graph refers directly to jobs, and there is no table of nodes.
    const id = entry.word('nodeId') || entry.word('jobId');
    const node = entry.has('nodeId') ? workflow.nodes.get(id) : entry;
    if (node === undefined) throw new Refusal(`its node ${id} is missing`, 'dump the table workflow_node_info too');
    before.set(id, new Set());
    if (node.has('enable') && !node.flag('enable')) continue;
    steps.set(id, stepOf(workflow, whole, id, node));
    used.push(node.word('job_id'));
  }
  for (const edge of graph.objects('edges')) before.get(edge.word('to'))?.add(edge.word('from'));
  const first: Draft[] = [];
  for (const [id, step] of steps) {
    // PowerJob skips a disabled node, so a step after that node depends on the node's predecessors instead. The loop
    // also visits the ids that it adds to `earlier`, which handles several disabled nodes in a row.
    const earlier = new Set(before.get(id));
    for (const each of earlier) {
      if (steps.has(each)) step.after.push(steps.get(each)!);
      else for (const further of before.get(each) ?? []) earlier.add(further);
    }
    if (step.after.length === 0) first.push(step);
  }
  for (const step of first) {
    setSchedule(step, workflow.row, options);
    warnOfAlarms(step, workflow.row);
    if (!isEnabled(workflow.row)) step.staysPaused = true;
    if (first.length > 1)
      step.differs(`the workflow starts with ${first.length} jobs`, 'always run, pause and resume these jobs together');
  }
  first[0]?.differs(
    'the workflow became separate jobs, without a shared context or a limit on concurrent instances',
    'read earlier results from context.after',
  );
  for (const id of used) workflow.usedJobs.add(id);
  return [...steps.values()];
}

function stepOf({ jobs, row }: Workflow, whole: Draft, id: string, node: Row): Draft {
  const type = node.integer('type', 1);
  if (type !== 1) {
    throw new Refusal(
      `its node ${id} is ${type === 2 ? 'a decision' : 'a nested workflow'}, which taskd doesn't have`,
      'create the jobs with --after, and let a processor decide what to submit',
    );
  }
  const jobId = node.word('job_id');
  const job = jobs.get(jobId);
  if (job === undefined) throw new Refusal(`job ${jobId} of its node ${id} is missing or deleted`, 'remove the node');
  const name = `${whole.name}.${node.word('node_name') || job.word('job_name')}`;
  const step = new Draft(`${whole.source}, node ${id}`, whole.app, name);
  setWork(step, jobId, job);
  if (step.job.description === undefined) step.setAbout('description', row.word('wf_description'));
  if (node.word('node_params') !== '') setArguments(step, node, 'node_params');
  if (node.flag('skip_when_failed')) {
    step.differs('if it fails, the jobs after it wait instead of continuing', 'catch the error in the processor');
  }
  return step;
}
