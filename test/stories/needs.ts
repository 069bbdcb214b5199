/** What a story needs of its host. docs/reference/rules/flow-hosts.md has the same table, with the reasons. */
import { fieldsIn, type Story, uses } from './story.js';

export type HostName =
  'Node.js inline' | 'Node.js process' | 'Node.js kit' | 'Python sync' | 'Python async' | 'Python pool' | 'Python kit';

interface Need {
  readonly lackedBy: readonly HostName[];
  isIn(story: Story): boolean;
}

export const needs: Readonly<Record<string, Need>> = {
  'parallel branches and races': {
    lackedBy: ['Python sync'],
    isIn: (story) => uses(story, 'all', 'race', 'keep', 'timeLimit', 'isAwaited'),
  },
  'steps between the waits that race one timer': {
    lackedBy: ['Python sync', 'Python async', 'Python pool', 'Python kit'],
    isIn: (story) => uses(story, 'each'),
  },
  'slow work outside steps, beside a wait': {
    lackedBy: ['Python kit'],
    isIn: (story) => uses(story, 'work'),
  },
  'a step inside a step': {
    lackedBy: ['Node.js inline', 'Node.js process', 'Node.js kit'],
    isIn: ({ code, expect }) =>
      fieldsIn(fieldsIn(code, 'does'), 'step').some((name) => expect.did?.includes(name as string)),
  },
  'another attempt, or a throttle': {
    lackedBy: ['Python kit'],
    isIn: (story) => uses(story, 'attempts') || fieldsIn(story, 'error').includes('Throttled'),
  },
  'a replay': {
    lackedBy: ['Python kit'],
    isIn: ({ events }) => uses(events, 'replay'),
  },
  'a second cancel, or one with force': {
    lackedBy: ['Python kit'],
    isIn: ({ events }) => fieldsIn(events, 'cancel').length > 1 || uses(events, 'force'),
  },
  'code that no longer reaches an undo': {
    lackedBy: ['Python kit'],
    isIn: ({ events, expect }) => uses(events, 'deploy') && uses(expect, 'left'),
  },
  "code that doesn't fit its run": {
    lackedBy: ['Python kit'],
    isIn: ({ events }) => uses(events, 'isHeld'),
  },
  'a signal that is repeated or refused': {
    lackedBy: ['Python kit'],
    isIn: (story) => uses(story, 'idempotencyKey', 'refused'),
  },
  'a signal during a step': {
    lackedBy: ['Python kit'],
    isIn: ({ events = [] }) => events.some((event) => 'signal' in event && 'during' in event),
  },
  'a signal that starts the next run': {
    lackedBy: ['Python kit'],
    isIn: ({ events }) => uses(events, 'starts'),
  },
  'a child that is stopped while it waits': {
    lackedBy: ['Python kit'],
    isIn: ({ code, events = [], expect }) =>
      uses(expect, 'children') ||
      (uses(fieldsIn(code, 'child'), 'undo') && events.some((event) => 'cancel' in event && 'waitingAt' in event)),
  },
  'a child that takes time': {
    lackedBy: ['Python kit'],
    isIn: (story) => uses(fieldsIn(story, 'child'), 'sleep', 'waitFor'),
  },
  "a cancel during a child's step": {
    lackedBy: ['Python kit'],
    isIn: (story) =>
      fieldsIn(fieldsIn(story, 'child'), 'step').some((name) => fieldsIn(story, 'during').includes(name)),
  },
  "a check of the run's log for repeats": {
    lackedBy: ['Python kit'],
    isIn: ({ expect }) => uses(expect, 'log'),
  },
  'a budget that is used up or missing': {
    lackedBy: ['Python kit'],
    isIn: (story) => uses(story, 'budgets'),
  },
  'a lost worker': {
    lackedBy: ['Python kit'],
    isIn: ({ events }) => uses(events, 'killWorker'),
  },
  'a lost connection': {
    lackedBy: ['Node.js kit', 'Python kit'],
    isIn: ({ events }) => uses(events, 'loseAnswer'),
  },
};

export function canExpress(host: HostName, story: Story): boolean {
  return !Object.values(needs).some((need) => need.lackedBy.includes(host) && need.isIn(story));
}
