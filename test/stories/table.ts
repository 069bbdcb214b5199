import type { Story } from './story.js';
import { branches } from './table/branches.js';
import { cancels } from './table/cancels.js';
import { catches } from './table/catches.js';
import { children } from './table/children.js';
import { conversations } from './table/conversations.js';
import { deploys } from './table/deploys.js';
import { mailbox } from './table/mailbox.js';
import { output } from './table/output.js';
import { payments } from './table/payments.js';
import { replays } from './table/replays.js';
import { signals } from './table/signals.js';
import { stalls } from './table/stalls.js';
import { steps } from './table/steps.js';
import { undo } from './table/undo.js';

export const stories: readonly Story[] = [
  steps,
  signals,
  mailbox,
  children,
  branches,
  conversations,
  deploys,
  cancels,
  catches,
  stalls,
  undo,
  replays,
  output,
  payments,
].flat();

/** For a variant of a host, which differs only in how it is built or which event loop it has. */
export const everyThirdStory: readonly Story[] = stories.filter((_, index) => index % 3 === 0);
