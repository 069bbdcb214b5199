import { runAdoptionSeed } from './adoption-scenario.js';
import { runArtifactsSeed } from './artifacts-scenario.js';
import { runBadWorkersSeed } from './bad-workers-scenario.js';
import { runBudgetsSeed } from './budgets-scenario.js';
import { runConsumeSeed } from './consume-scenario.js';
import { runDelayedSeed } from './delayed-scenario.js';
import { runErasureSeed } from './erasure-scenario.js';
import { runFoldersSeed } from './folders-scenario.js';
import { runFullDiskSeed } from './full-disk-scenario.js';
import { runFullMemorySeed } from './full-memory-scenario.js';
import { runGroupSeed } from './group-scenario.js';
import { runKeepSeed } from './keep-scenario.js';
import { runCheckpointsSeed, runPoliciesSeed } from './policies-scenario.js';
import { runQueueSeed } from './queue-scenario.js';
import { runRaftSeed } from './raft-scenario.js';
import { runRegistrySeed } from './registry-scenario.js';
import { runReplicasSeed } from './replicas-scenario.js';
import { runRestoreSeed } from './restore-scenario.js';
import { runRotSeed } from './rot-scenario.js';
import { runCleanerSeed, runLeadersSeed, runSeed, runTakeoverSeed } from './scenario.js';
import { runSplitSeed } from './split-scenario.js';
import { runStandstillSeed } from './standstill-scenario.js';
import { runStepsSeed } from './steps-scenario.js';
import { runTimingSeed } from './timing-scenario.js';
import { runTogetherSeed } from './together-scenario.js';
import { runTopicsSeed } from './topics-scenario.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

/** One kind of simulated world; `npm run sim` runs each seed in all of them. */
export interface World {
  readonly name: string;
  run(seed: number, options?: ScenarioOptions): Promise<WorldResult>;
}

export const worlds: readonly World[] = [
  { name: 'jobs', run: runSeed },
  { name: 'takeover', run: runTakeoverSeed },
  { name: 'leaders', run: runLeadersSeed },
  { name: 'split', run: runSplitSeed },
  { name: 'steps', run: runStepsSeed },
  { name: 'timing', run: runTimingSeed },
  { name: 'budgets', run: runBudgetsSeed },
  { name: 'together', run: runTogetherSeed },
  { name: 'policies', run: runPoliciesSeed },
  { name: 'checkpoints', run: runCheckpointsSeed },
  { name: 'bad-workers', run: runBadWorkersSeed },
  { name: 'adoption', run: runAdoptionSeed },
  { name: 'cleaner', run: runCleanerSeed },
  { name: 'erasure', run: runErasureSeed },
  { name: 'standstill', run: runStandstillSeed },
  { name: 'rot', run: runRotSeed },
  { name: 'restore', run: runRestoreSeed },
  { name: 'full-disk', run: runFullDiskSeed },
  { name: 'full-memory', run: runFullMemorySeed },
  { name: 'queue', run: runQueueSeed },
  { name: 'delay', run: runDelayedSeed },
  { name: 'groups', run: runGroupSeed },
  { name: 'consume', run: runConsumeSeed },
  { name: 'keep', run: runKeepSeed },
  { name: 'topics', run: runTopicsSeed },
  { name: 'artifacts', run: runArtifactsSeed },
  { name: 'registry', run: runRegistrySeed },
  { name: 'folders', run: runFoldersSeed },
  { name: 'raft', run: runRaftSeed },
  { name: 'replicas', run: runReplicasSeed },
];
