/** Refuses a signal whose name no declaration of its task lists. */
import { ErrorCode } from '../../../../base/errors.js';
import { replayRulesConversations } from '../../../../model/replay-rules.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { Refusal } from '../tables/journals/step-rules.js';
import type { Tables } from '../tables/shard-state.js';

const namesShownMax = 50;

interface Receiver {
  readonly appId: number;
  readonly processor: string;
  readonly policy: Pick<taskd.RunPolicy.$Properties, 'summary'> | null | undefined;
}

export function unknownSignalRefusal(
  { tasks, rules }: Tables<'tasks' | 'rules'>,
  { appId, processor, policy }: Receiver,
  name: string,
): Refusal | undefined {
  const task = rules < replayRulesConversations ? undefined : tasks.find(appId, processor);
  const own = task?.current?.signals;
  // The summary is another processor, which gets the parent's signals.
  if (own == null || policy?.summary || task!.current!.policy?.summary) return undefined;
  const others = task!.workerSignals;
  if (own.names!.includes(name) || others?.isAny || others?.names?.includes(name)) return undefined;
  const names = [...new Set([...own.names!, ...(others?.names ?? [])])].sort().map((each) => JSON.stringify(each));
  const list = [...names.slice(0, namesShownMax), ...(names.length > namesShownMax ? ['…'] : [])].join(', ');
  const known = names.length === 0 ? 'it lists no signals' : `its signals are ${list}`;
  const remedy = 'check the name, or first start a worker whose task lists it';
  return {
    code: ErrorCode.INVALID,
    message: `task "${processor}" has no signal ${JSON.stringify(name)}: ${remedy}; ${known}`,
  };
}
