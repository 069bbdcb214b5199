import type { Edit, MutantList } from './mutant.js';

const avoidance = 'roles/scheduler/core/owner/avoidance/avoidance.js';
const health = 'roles/scheduler/core/owner/avoidance/worker-health.js';
const standing = 'roles/scheduler/core/owner/sessions/standing.js';

/** Each mutant is named after the rule that it removes. */
const rules: Record<string, Edit> = {
  'a retry prefers another worker': [avoidance, 'return first >= 0 &&', 'return false &&'],
  'a sticky run stays after its first failure': [avoidance, '(!isSticky(route) ||', '(true ||'],
  'a retry waits for a busy worker': [avoidance, 'waitedMs >= patienceMs', 'true'],
  'a retry waits only for a while': [avoidance, 'waitedMs >= patienceMs', 'false'],
  'runs pass a retry that waits': [avoidance, 'placed !== undefined || !this.#hasPast(row)', 'true'],
  'RetryAfter is no failure': [avoidance, 'if (isPostponed(report))', 'if (false)'],
  'an unfit worker passes the run on': [avoidance, 'if (unfit === undefined)', 'if (true)'],
  'a run avoids its unfit workers': [avoidance, 'exists(fit) || mayCome', 'false'],
  'the last unfit worker fails the run': [avoidance, '!hasOther && !this.#router.mayReconnect(monoMs)', 'false'],
  'a failing worker gets only probes': [avoidance, 'standing.isProbeDue(isLast, monoMs) &&', ''],
  'a failing worker gets probes': [avoidance, 'standing.isProbeDue(isLast, monoMs)', 'false'],
  'the pause between probes grows': [standing, 'this.heldProbes++;', ';'],
  'a success ends the hold': [health, 'this.#reduce(standing, standing.failuresInRow);', ''],
  'a worker is doubted before a peer succeeds': [health, "? 'doubted' : 'good'", "? 'good' : 'good'"],
  'a hold needs the success of a peer': [health, 'peer.failuresInRow === 0 && hasSucceeded(peer)', 'true'],
};

/** The rules that keep runs away from bad workers. */
export const badWorkersMutants: MutantList = {
  subject: 'bad-workers',
  simulation: 'bad-workers',
  seeds: 20,
  mutants: Object.entries(rules).map(([name, edit]) => ({ name, edits: [edit] })),
};
