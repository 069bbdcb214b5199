/** Warns a processor that has submitted a duplicate of its own run. Such a submission creates no successor. */
import { callingHandler } from '../../runtime/node/scope.js';

/** What this needs of a worker's attempt. Other handlers lack these fields. */
interface Caller {
  readonly runId?: string;
  readonly app?: string;
  readonly flow?: { warnOnce(subject: string, text: string): void };
}

const warning =
  'this run has submitted a duplicate of itself, so no new run was created: it holds its key until it ends. ' +
  'To go on with other arguments, return restart(args)';

/** Call this in the async context of a submission that has turned out to be a duplicate of the run `id`. */
export function warnOfOwnDuplicate(app: string, id: string): void {
  const caller = callingHandler() as Caller | undefined;
  if (caller?.runId === id && caller.app === app) caller.flow?.warnOnce('ownDuplicate', warning);
}
