/** Turns the samples of `npm run cost` into ratios and a verdict. */

/** What a process has used. */
export interface Use {
  /** CPU time of all threads. */
  readonly allUs: number;
  readonly mainUs: number;
  /** Allocated on the heap of the main thread. */
  readonly bytes: number;
}

export interface Sample {
  readonly server: Use;
  /** Client and worker share a process. */
  readonly client: Use;
}

/** Each build runs twice in a round, because two processes compile the same code differently. */
export interface Round {
  readonly base: readonly [Sample, Sample];
  readonly own: readonly [Sample, Sample];
}

export interface Figure {
  readonly name: string;
  readonly base: number;
  readonly own: number;
  readonly ratio: number;
  /** The ratio of the base to itself. */
  readonly noise: number;
}

export type Verdict = 'cheaper' | 'equal' | 'dearer';

const tolerance = 1.05;

const measures: Record<string, (sample: Sample) => number> = {
  'CPU µs': ({ server, client }) => server.allUs + client.allUs,
  "  the server's main thread": ({ server }) => server.mainUs,
  "  the client's main thread": ({ client }) => client.mainUs,
  '  other threads': ({ server, client }) => server.allUs - server.mainUs + client.allUs - client.mainUs,
  'heap bytes': ({ server, client }) => server.bytes + client.bytes,
};

/** With the geometric mean, the machine's speed in each round cancels out of a ratio. */
const mean = (values: readonly number[]): number =>
  Math.exp(values.reduce((sum, value) => sum + Math.log(value), 0) / values.length);

/** The verdict is about the first figure, the CPU time. */
export function judge(rounds: readonly Round[]): { figures: Figure[]; verdict: Verdict } {
  const figures = Object.entries(measures).map(([name, of]) => {
    const base = mean(rounds.flatMap((round) => round.base.map(of)));
    const own = mean(rounds.flatMap((round) => round.own.map(of)));
    const noise = mean(rounds.map(({ base: [first, second] }) => of(second) / of(first)));
    return { name, base, own, ratio: own / base, noise };
  });
  const { ratio } = figures[0]!;
  return { figures, verdict: ratio > tolerance ? 'dearer' : ratio < 1 / tolerance ? 'cheaper' : 'equal' };
}
