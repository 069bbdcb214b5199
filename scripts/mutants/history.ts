import type { MutantList } from './mutant.js';

const folder = 'roles/broker/history';

/** The rules that keep a broker's old history files from bringing erased values back. */
export const historyMutants: MutantList = {
  subject: 'history',
  simulation: 'returning-broker',
  seeds: 3,
  mutants: [
    {
      name: 'erased ids are forgotten without a list of the files that a broker lacks',
      edits: [[`${folder}/sweeper.js`, 'lacking?.brokers.length ?', 'false ?']],
    },
    {
      name: 'a leader that may have missed erasures reads its old files',
      edits: [[`${folder}/history-store.js`, 'folder.unknownBelow = logStart;', ';']],
    },
    {
      name: 'a rewritten file gets no revision',
      edits: [[`${folder}/rewriter.js`, '(needsRevision ? next : 0)', '0']],
    },
    {
      name: 'a leader that skips a trimmed topic ignores the erasures in the newest file',
      edits: [[`${folder}/history-store.js`, 'newest === undefined ? [] : [newest]', '[]']],
    },
  ],
};
