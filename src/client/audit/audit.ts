import { ErrorCode, invalid, TaskdError, unlessNotFound } from '../../base/errors.js';
import { checkInteger, instantMs } from '../../base/option-values.js';
import { checkOptions, type OptionNames, shown } from '../../base/options.js';
import type { Time } from '../../base/time-options.js';
import type { Deadline } from '../../link/deadline.js';
import { anyShard, type Schedulers } from '../../link/schedulers.js';
import { type AuditPosition, auditPageMax, entryId, newestFirst } from '../../model/audit.js';
import { type AuditKind, auditKinds } from '../../model/audit-actions.js';
import { checkName } from '../../model/job-definition.js';
import { parseRunId } from '../../model/run-id.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { readAudit } from '../../net/wire/methods.js';
import type { ClientNetwork } from '../client-network.js';
import { type AuditEntry, type PlacedEntry, placedEntry } from './audit-entry.js';
import { groupChanges } from './group-changes.js';
import { tokenChanges } from './token-changes.js';

/** An entry must meet all conditions that are given. */
export interface AuditFilter {
  /** Only entries about this app. */
  readonly app?: string;
  /** Only entries about this kind of thing, such as 'job' or 'token'. */
  readonly kind?: AuditKind;
  /** The name of a job, calendar, budget, worker, token or consumer group. A job's name also finds what was done to its runs. */
  readonly name?: string;
  /** Only entries about the run with this id. */
  readonly run?: string;
  /** A part of `who`, in any case. In entries without `who`, a part of `via`. */
  readonly who?: string;
  /** Only entries of this time or later. */
  readonly sinceMs?: Time;
  /** Only entries before this time. */
  readonly untilMs?: Time;
  /** `next` of the previous page. */
  readonly before?: string;
  /** Maximum number of entries, up to 1,000. A page with large values has fewer. Default: 50. */
  readonly limit?: number;
}

/** One page of the audit trail, as `audit.list` returns it. */
export interface AuditPage {
  /** The matching entries of this page, newest first. */
  readonly entries: readonly AuditEntry[];
  /** Pass it as `before` to get the next page. Absent on the last page. */
  readonly next?: string;
  /** Set if entries may be missing. Says which and why, such as a shard whose log is damaged or doesn't answer. */
  readonly warning?: string;
}

const filterNames: OptionNames<AuditFilter> = {
  ...{ app: true, kind: true, name: true, run: true, who: true },
  ...{ sinceMs: true, untilMs: true, before: true, limit: true },
};
const noTokens = "changes of tokens are missing, because no server with the cluster's keys answers";

/** Says who has changed a job, app, calendar, limit, budget or token, and who has acted on a run or a dead record. */
export class Audit {
  readonly #network: ClientNetwork;
  readonly #schedulers: Schedulers;

  /** @internal */
  constructor(network: ClientNetwork, schedulers: Schedulers) {
    this.#network = network;
    this.#schedulers = schedulers;
  }

  /**
   * Returns a page of the audit trail. It has the entries of the apps that the token may see, including deleted apps,
   * and those about dead records of the topics that it may consume or view.
   * Only administrators get the entries about tokens. Rejects with FORBIDDEN if the filter asks for anything else.
   */
  async list(filter: AuditFilter = {}): Promise<AuditPage> {
    const request = requestOf(filter);
    const { app, run, kind, countMax } = request;
    const wants = (other: AuditKind): boolean => app === '' && run === '' && (kind === '' || kind === other);
    const [answer, groups] = await Promise.all([
      askAudit(this.#schedulers, request),
      wants('group') ? groupChanges(this.#network, request) : undefined,
    ]);
    const found = (answer.entries as taskd.ListedAuditEntry[]).map(placedEntry);
    if (kind === 'token' && !answer.hasTokens && this.#network.brokerNetwork().credentials !== undefined) {
      throw new TaskdError(
        ErrorCode.FORBIDDEN,
        "reading the changes of tokens needs admin: use an administrator's token",
      );
    }
    const tokens = answer.hasTokens && wants('token') ? await tokenChanges(this.#network) : [];
    // If the scheduler has more, they may be newer than a change of a token or group. That change belongs to a later page.
    const last = answer.more ? found.at(-1) : undefined;
    const isOnPage = (each: PlacedEntry): boolean => last === undefined || newestFirst(each, last) < 0;
    const others = [...(tokens ?? []).filter((each) => matches(each, request)), ...(groups?.entries ?? [])];
    const all = [...found, ...others.filter(isOnPage)];
    const entries = all
      .sort(newestFirst)
      .slice(0, countMax)
      .map((each) => ({ id: entryId(each), ...each.entry }));
    const gaps = [...answer.gaps, ...(tokens === undefined ? [noTokens] : []), ...(groups?.gaps ?? [])];
    return {
      entries,
      ...((answer.more || groups?.more || all.length > countMax) && { next: entries.at(-1)!.id }),
      ...(gaps.length > 0 && { warning: gaps.join('; ') }),
    };
  }
}

type Request = Pick<taskd.ReadAuditRequest, 'app' | 'kind' | 'name' | 'run' | 'who' | 'sinceMs' | 'countMax'> & {
  readonly before: AuditPosition | null;
};

function requestOf(filter: AuditFilter): Request {
  checkOptions(filter, 'audit.list', filterNames, { job: 'did you mean name?' });
  const { app = '', kind = '', name = '', run = '', who = '', limit: countMax = 50 } = filter;
  for (const key of ['app', 'name', 'who'] as const) if (filter[key] !== undefined) checkName(filter[key], key);
  if (filter.run !== undefined) parseRunId(run);
  if (filter.kind !== undefined && !auditKinds.includes(filter.kind)) {
    throw invalid(`kind is ${shown(kind)}: give one of ${auditKinds.join(', ')}`);
  }
  checkInteger(countMax, 'limit', 1, auditPageMax);
  const msOf = (key: 'sinceMs' | 'untilMs'): number => Math.max(0, Math.ceil(instantMs(filter[key] ?? 0, key)));
  const ends = [
    ...(filter.untilMs === undefined ? [] : [{ timeMs: msOf('untilMs'), source: 0, sequence: 0 }]),
    ...(filter.before === undefined ? [] : [positionOf(filter.before)]),
  ];
  const before = ends.sort(newestFirst).at(-1) ?? null;
  return { app, kind, name, run, who, sinceMs: msOf('sinceMs'), before, countMax };
}

function positionOf(id: string): AuditPosition {
  const match = /^(\d{1,15})-(\d{1,9})-(\d{1,15})$/.exec(id);
  if (match === null) throw invalid(`before is ${shown(id)}: give "next" of the previous page`);
  return { timeMs: Number(match[1]), source: Number(match[2]), sequence: Number(match[3]) };
}

function matches(placed: PlacedEntry, { name, who, sinceMs, before }: Request): boolean {
  const { entry } = placed;
  const isInTime = entry.timeMs >= sinceMs && (before === null || newestFirst(before, placed) < 0);
  return isInTime && (name === '' || entry.name === name) && entry.who.toLowerCase().includes(who.toLowerCase());
}

/** Asks the owner of the app's home shard, if there is one, because it knows all acknowledged changes. @internal */
export async function askAudit(
  schedulers: Schedulers,
  request: taskd.IReadAuditRequest,
  deadline: Deadline = schedulers.queryDeadline(),
): Promise<taskd.ReadAuditResponse> {
  const app = request.app ? await unlessNotFound(schedulers.app(request.app, { deadline })) : undefined;
  return schedulers.ask(app?.shard ?? anyShard, readAudit, request, deadline);
}
