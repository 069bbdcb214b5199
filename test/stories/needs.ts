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
  'a step inside a step': {
    lackedBy: ['Node.js inline', 'Node.js process', 'Node.js kit'],
    isIn: ({ code, expect }) =>
      fieldsIn(fieldsIn(code, 'does'), 'step').some((name) => expect.did?.includes(name as string)),
  },
  'a lost connection': {
    lackedBy: ['Node.js kit', 'Python kit'],
    isIn: ({ events }) => uses(events, 'loseAnswer'),
  },
};

export function canExpress(host: HostName, story: Story): boolean {
  return !Object.values(needs).some((need) => need.lackedBy.includes(host) && need.isIn(story));
}
