/** The rows of the records about runs with parts. See part-group.ts. */

import { replayRulesDecisions, replayRulesFirst } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { RecordRow } from './record-row.js';
import { itsRun } from './settling.js';

export const RUN_SPLIT: RecordRow<taskd.RunSplit> = {
  codec: taskd.RunSplit,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: itsRun,
  growth: 'decision',
  audit: 'none',
  effect: ({ creator }, message, _record, appendMs) => creator.split(message, appendMs),
};

/** One decision consists of several of these, and the last one settles it. */
export const RUN_PART: RecordRow<taskd.RunPart> = {
  codec: taskd.RunPart,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: (target, { run, more }) => {
    if (!more) target.decidedRun = run;
  },
  growth: 'decision',
  audit: 'none',
  effect: ({ creator }, message, { offset }, appendMs) => creator.partCreated(message, offset, appendMs),
};

export const RUN_JOINED: RecordRow<taskd.RunJoined> = {
  codec: taskd.RunJoined,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: itsRun,
  growth: 'none',
  audit: 'none',
  effect: ({ creator }, message, { offset }, appendMs) => creator.joined(message, offset, appendMs),
};

export const PARENT_REPLAY: RecordRow<taskd.ParentReplay> = {
  codec: taskd.ParentReplay,
  writer: 'owner',
  rules: replayRulesDecisions,
  settles: itsRun,
  growth: 'decision',
  audit: 'none',
  effect: ({ creator }, { run }, { offset }, appendMs) => creator.parentReplayed(offset, run, appendMs),
};

export const PART_ORPHANED: RecordRow<taskd.PartOrphaned> = {
  codec: taskd.PartOrphaned,
  writer: 'owner',
  rules: replayRulesDecisions,
  settles: itsRun,
  growth: 'none',
  audit: 'none',
  effect: ({ creator }, message, { offset }, appendMs) => creator.orphaned(message, offset, appendMs),
};
