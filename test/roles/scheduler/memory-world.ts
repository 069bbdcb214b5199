import { MIB, ModelMemory } from '../../support/model-memory.js';
import type { StandaloneOptions } from '../../support/standalone.js';
import { onStage, range, type Stage } from './policy-world.js';

/** Of a budget of 88 MiB. */
export const criticalMib = 105;
export const fullMib = 120;

interface MemoryStage extends Stage {
  readonly memory: ModelMemory;
  /** Makes the server use this many MiB, and waits until it has noticed. */
  use(mib: number): Promise<void>;
  submit(processor?: string): Promise<string>;
}

export function withBacklog(
  runs: number,
  play: (stage: MemoryStage) => Promise<void>,
  options: Partial<StandaloneOptions> = {},
): Promise<void> {
  const memory = new ModelMemory();
  const begin = async (stage: Stage): Promise<void> => {
    const submit = async (processor = 'absent') =>
      (await stage.client.runs.submit('a', { processor, retry: { attemptsMax: 1 } })).id;
    const use = (mib: number): Promise<void> => {
      memory.liveBytes = () => mib * MIB;
      return stage.elapse(12_000);
    };
    await Promise.all(range(runs).map(() => submit()));
    await play({ ...stage, memory, use, submit });
  };
  return onStage(begin, { ...options, memoryGauge: memory });
}
