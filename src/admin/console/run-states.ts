import type { Run, RunState } from './generated/api.js';

export const waitingStates = ['SCHEDULED', 'READY', 'RETRY_WAIT'] as const;
export const activeStates = ['RUNNING', 'CANCELLING'] as const;
export const deadStates = ['DEAD', 'TIMED_OUT'] as const;
export const finalStates = ['SUCCEEDED', ...deadStates, 'CANCELLED', 'REFUSED'] as const;
export const runStates = [...waitingStates, ...activeStates, ...finalStates] as const;

const dead: ReadonlySet<RunState> = new Set(deadStates);
const open: ReadonlySet<RunState> = new Set([...waitingStates, ...activeStates]);

export const isDead = ({ state }: Run): boolean => dead.has(state);
export const isOver = ({ state }: Run): boolean => !open.has(state);
export const canCancel = (run: Run): boolean => !isOver(run) && run.state !== 'CANCELLING';
