import type { MutantList } from './mutant.js';

const folder = 'server/kafka';

/** On Kafka, the rules that keep an index of the history from outliving an erasure, and from leaving with its server. */
export const indexerMutants: readonly MutantList[] = [
  {
    subject: 'stale indexes',
    simulation: 'stale-index-tests',
    seeds: 1,
    mutants: [
      { name: 'a stale index is opened', edits: [[`${folder}/own-index.js`, 'if (isStale)', 'if (false)']] },
      {
        name: 'an open index reads on after a gap',
        edits: [[`${folder}/own-index.js`, 'logStart > Math.max(next, end, gapsEnd(gaps))', 'false']],
      },
      {
        name: 'a wipe overlooks a stale index',
        edits: [[`${folder}/kafka-wipe.js`, 'await this.#index.assertNoStale();', ';']],
      },
      {
        name: 'a stale index is deleted although no other has its runs',
        edits: [[`${folder}/stale-indexes.js`, 'isCovered(runs) &&', '']],
      },
    ],
  },
  {
    subject: 'index handover',
    simulation: 'index-handover-tests',
    seeds: 1,
    mutants: [
      {
        name: 'a stopping indexer still counts as ready',
        edits: [[`${folder}/index-handover.js`, "state = 'resigning'", "state = 'ready'"]],
      },
      {
        name: 'a failed copy delays the copy of another index',
        edits: [[`${folder}/own-index.js`, 'this.#lastCopy?.source !== sourceKey(source)', '!this.#lastCopy']],
      },
    ],
  },
];
