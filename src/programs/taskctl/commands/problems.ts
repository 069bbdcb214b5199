import type { Command } from 'commander';
import { subjectOf } from '../../../admin/alarms/alarm-text.js';
import { problemJson } from '../../../admin/operations/alarms.js';
import type { Problem } from '../../../model/problem.js';
import type { Column } from '../../../text/output.js';
import { counted, duration } from '../../../text/quantities.js';
import { pastDistance } from '../../../text/shown-instants.js';
import { ExitCode } from '../../exit-codes.js';
import type { WithSession } from './session.js';

const columns = (nowMs: number): readonly Column<Problem>[] => [
  ['KIND', ({ kind }) => kind],
  ['SINCE', ({ sinceMs = 0 }) => pastDistance(sinceMs, nowMs)],
  ['PROBLEM', lineOf, 'prose'],
];

/** Adds `problems`. */
export function addProblems(program: Command, withSession: WithSession): void {
  program
    .command('problems')
    .description('list what needs attention in the cluster, and in its apps, jobs and consumer groups')
    .addHelpText(
      'after',
      `
The exit code is 0 even if there are problems, and 1 if something could not be checked.

Examples:
  taskctl problems
  taskctl problems --json`,
    )
    .action(() =>
      withSession(async ({ client, output, nowMs }) => {
        const { problems, omitted } = await client.problems.list();
        output.list(problems, columns(nowMs), problemJson, 'no problems');
        if (omitted > 0) output.note(`not shown: ${counted(omitted, 'more problem')}`);
        return problems.some(({ kind }) => kind === 'unchecked') ? ExitCode.FAILED : undefined;
      }),
    );
}

function lineOf(problem: Problem): string {
  const { kind, service, receiver, runs: [run, ...others] = [], text, error, backlog, alarms } = problem;
  const notes = [
    // The text of `blocked` names its run.
    run && kind !== 'blocked' && `run ${run}${others.length > 0 ? ` and ${others.length} more` : ''}`,
    backlog && `${backlog.ready} waiting, the oldest for ${duration(backlog.waitMs)}`,
    alarms && `${alarms} alarms`,
  ].filter(Boolean);
  const subject = receiver ? `receiver ${receiver}` : service ? `service ${service}` : subjectOf(problem);
  return [subject, notes.length > 0 ? `${text} (${notes.join('; ')})` : text, error].filter(Boolean).join(': ');
}
