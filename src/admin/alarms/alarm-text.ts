/** The text of alarms, for messages and for the terminal. */
import type { Alarm } from '../../client/jobs/alarms.js';
import type { AlarmChange, AlarmMessage } from '../../model/alarm-rules.js';
import { printable } from '../../text/output.js';
import { duration } from '../../text/quantities.js';
import { isoInstant } from '../../text/shown-instants.js';
import { alarmUrl, type LinkedMessage } from './alarm-links.js';

/**
 * The fields needed to describe an alarm. If `count` is above 0, the alarm is a summary: it stands for `count`
 * runs that did not each get an alarm.
 */
export type DescribedAlarm = Omit<Alarm, 'receivers'> & { readonly count?: number };

/** A line of a message, and the page of the console that shows more about it. */
export interface Entry {
  readonly text: string;
  readonly url?: string | undefined;
}

const partLengthMax = 300;
const nouns: Readonly<Record<string, readonly [one: string, many: string]>> = {
  dead: ['dead run', 'dead runs'],
  refused: ['app with refused runs', 'apps with refused runs'],
  undoIncomplete: ['run whose undoing is incomplete', 'runs whose undoing is incomplete'],
  deadlock: ['deadlock', 'deadlocks'],
  failing: ['failing processor', 'failing processors'],
  paused: ['long pause', 'long pauses'],
  slow: ['slow run', 'slow runs'],
  skipped: ['job that did not fire', 'jobs that did not fire'],
  noWorker: ['processor without a worker', 'processors without a worker'],
  badWorker: ['worker that keeps failing', 'workers that keep failing'],
  queueLength: ['long queue', 'long queues'],
  queueAge: ['queue with old runs', 'queues with old runs'],
};

const nounOf = (kind: string, count: number): string => (nouns[kind] ?? ['alarm', 'alarms'])[count === 1 ? 0 : 1];

/** Returns the message title, which never contains user-supplied text. */
export function titleOf({ kind, isOver, count }: AlarmMessage): string {
  if (kind === 'test') return 'taskd: a test message';
  if (kind === 'unhealthy') return `taskd: ${isOver ? 'resolved: ' : ''}the cluster is not healthy`;
  if (kind === 'stalled') return `taskd: ${isOver ? 'resolved: ' : ''}a scheduler can't use its logs`;
  if (kind === 'unregistered') return `taskd: ${isOver ? 'resolved: ' : ''}new clients may not find the servers`;
  return `taskd: ${isOver ? 'resolved: ' : ''}${count} ${nounOf(kind, count)}`;
}

/** Returns one line for an active alarm. User-supplied text is truncated and its control characters are replaced. */
export function lineOf(alarm: DescribedAlarm): string {
  const { kind, sinceMs, error, limit, ready, count = 0 } = alarm;
  const subject = subjectOf(alarm);
  const since = isoInstant(sinceMs);
  const readyRuns = ready === 1 ? '1 run is ready' : `${ready} runs are ready`;
  if (count > 0) return `${subject}: ${count} more ${nounOf(kind, count)}`;
  switch (kind) {
    case 'unhealthy':
      return error === '' ? 'the cluster is recovering' : `the cluster is not healthy: ${plain(error)}`;
    case 'stalled':
      return `scheduler ${plain(alarm.server ?? '')} can't use its logs, so it raises no other alarms: check the broker`;
    case 'unregistered':
      return `scheduler ${plain(alarm.server ?? '')} can't reach any name server, or no broker is registered`;
    case 'dead':
    case 'deadlock':
      return error === '' ? subject : `${subject}: ${plain(error)}`;
    case 'undoIncomplete':
      return `${subject}: ${plain(error) || 'the undoing is incomplete'}`;
    case 'refused':
      return `${subject} was refused, and will never start${error && `: ${plain(error)}`}`;
    case 'failing':
      return `${subject}: at least ${limit}% of its attempts fail, since ${since}${error && `: ${plain(error)}`}`;
    case 'paused':
      return `${subject}: paused since ${since}; "taskctl apps resume" ends the pause`;
    case 'slow':
      return `${subject}: running since ${since}, limit ${duration(limit)}`;
    case 'skipped':
      return error === '' ? `${subject}: no run for ${since}` : `${subject} can't fire: ${plain(error)}`;
    case 'noWorker':
      return `${subject}: ${readyRuns}, the oldest since ${since}`;
    case 'badWorker':
      return `${subject}: held back since ${since}, because it fails where others succeed: ${plain(error)}`;
    case 'queueLength':
      return `${subject}: ${readyRuns}, limit ${limit}`;
    default:
      return `${subject}: the oldest ready run has been waiting since ${since}, limit ${duration(limit)}`;
  }
}

/** What the alarm is about, such as `run 3:17 of job digest in app mail`. */
function subjectOf(alarm: DescribedAlarm): string {
  const [app, job, processor] = [alarm.app, alarm.job, alarm.processor].map(plain);
  const parts = [
    ...(alarm.worker === undefined ? [] : [`worker ${plain(alarm.worker)} with`]),
    ...(alarm.run === '' ? [] : [`run ${alarm.run} of`]),
    ...(job !== '' ? [`job ${job} in`] : processor !== '' ? [`processor ${processor} in`] : []),
  ];
  return [...parts, `app ${app}`].join(' ');
}

export function describe({ alarm }: AlarmChange): DescribedAlarm {
  // Don't copy `alarm` with a spread: fields with default values are on its prototype, and would be omitted.
  const { kind, app, job, processor, shard, run, sinceMs, error, limit, ready, count, worker } = alarm;
  const id = run == null ? '' : `${shard}:${run}`;
  return { kind, app, job, processor, run: id, sinceMs, error, limit, ready, count, ...(worker ? { worker } : {}) };
}

/** Returns a message as lines of plain text. Each link has its own line. See `entriesOf`. */
export function linesOf(message: LinkedMessage, sizeMax: number, sizeOf: (text: string) => number): string[] {
  return entriesOf(message, sizeMax, sizeOf).flatMap(({ text, url }) => (url === undefined ? [text] : [text, url]));
}

/**
 * Returns the entries of a message, limited to a total size of `sizeMax` as measured by `sizeOf`. If some alarms don't
 * fit, the last entry says how many were omitted. A link is never cut.
 */
export function entriesOf(message: LinkedMessage, sizeMax: number, sizeOf: (text: string) => number): Entry[] {
  const url = message.consoleUrl && `${message.consoleUrl}#/alarms`;
  if (message.kind === 'test') return [{ text: 'This receiver gets alarms from taskd.', url }];
  const aboutServers = serverLines(message, sizeMax, sizeOf);
  if (aboutServers !== undefined) return aboutServers.map((text) => ({ text }));
  const linkSize = (link: string | undefined): number => (link === undefined ? 0 : sizeOf(link) + 1);
  const entries: Entry[] = [];
  let size = sizeOf(more(message.count)) + linkSize(url);
  let left = message.count;
  for (const change of message.alarms) {
    const { reason } = change;
    const alarm = describe(change);
    const line = message.isOver ? [subjectOf(alarm), reason].filter(Boolean).join(': ') : lineOf(alarm);
    const own = alarmUrl(message, change.alarm);
    // Percent-encoding can make the link of a long name larger than the whole message may be.
    const link = linkSize(own) > sizeMax / 2 ? url : own;
    const room = sizeMax - size - linkSize(link) - 1;
    if (sizeOf(line) > room && entries.length > 0) break;
    entries.push({ text: cutTo(line, Math.max(room, partLengthMax), sizeOf), url: link });
    size += sizeOf(line) + linkSize(link) + 1;
    left -= alarm.count || 1;
  }
  return left > 0 ? [...entries, { text: more(left), url }] : entries;
}

/** Returns undefined unless the message is about servers. */
function serverLines(message: AlarmMessage, sizeMax: number, sizeOf: (text: string) => number): string[] | undefined {
  if (message.kind === 'unhealthy') return problemLines(message, sizeMax, sizeOf);
  const sender = message.server ? [`Scheduler: ${plain(message.server)}`] : [];
  if (message.kind === 'stalled') {
    const remedy =
      'No runs start on this scheduler, and its other alarms are delayed. Check that the broker is running and reachable from the scheduler, and that its disk has room.';
    return [message.isOver ? 'The scheduler can use its logs again.' : remedy, ...sender];
  }
  if (message.kind === 'unregistered') {
    const remedy =
      'A scheduler reaches no name server, or no broker is registered. Check "taskctl nodes", and the network to the name servers.';
    return [message.isOver ? 'The scheduler and a broker are registered again.' : remedy, ...sender];
  }
  return undefined;
}

function problemLines(message: AlarmMessage, sizeMax: number, sizeOf: (text: string) => number): string[] {
  const { isOver, problems = [] } = message;
  if (isOver) return ['The cluster is healthy again.'];
  const rest = (count: number): string => `and ${count} more: taskctl cluster health`;
  const lines: string[] = [];
  let size = sizeOf(rest(problems.length));
  for (const problem of problems) {
    const line = printable(problem, ' ');
    const room = sizeMax - size - 1;
    if (sizeOf(line) > room && lines.length > 0) return [...lines, rest(problems.length - lines.length)];
    lines.push(cutTo(line, room, sizeOf));
    size += sizeOf(line) + 1;
  }
  return lines;
}

function cutTo(line: string, sizeMax: number, sizeOf: (text: string) => number): string {
  let cut = line;
  while (sizeOf(cut) > sizeMax)
    cut = `${cut.slice(0, Math.floor(cut.length * 0.9) - 1).replace(/[\ud800-\udbff]$/, '')}…`;
  return cut;
}

const more = (count: number): string => `and ${count} more: taskctl alarms ls`;

function plain(text: string): string {
  const line = printable(text, ' ').trim();
  return line.length <= partLengthMax ? line : `${line.slice(0, partLengthMax).replace(/[\ud800-\udbff]$/, '')}…`;
}
