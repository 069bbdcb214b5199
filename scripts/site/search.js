/**
 * The options of MiniSearch. Its defaults suit single words, but users type questions and names from the API.
 *
 * VitePress sends these functions to the browser as text, so they can use only globals. The theme imports this module
 * to set `taskdSearch` there too.
 */
import { stemmer } from 'stemmer';
import { keywords } from './keywords.js';

const stems = new Map(Object.entries(keywords).map(([page, words]) => [page, words.split(' ').map(stemmer)]));
globalThis.taskdSearch = { stemmer, stems };

/** The HTML that the search indexes for a page. */
export function indexedHtml(text, env, md) {
  // The contents name every subject, so they would match every question.
  if (env.relativePath === 'contents.md') return '';
  const page = env.relativePath === 'index.md' ? 'overview' : env.relativePath.replace(/\.md$/, '');
  return md.render(text, { ...env, isForIndex: true }).replace('</h1>', `</h1>${keywords[page] ?? ''} `);
}

export const miniSearch = {
  options: {
    // VitePress leaves HTML entities in the text.
    tokenize: (text) => text.replace(/&#?\w+;|['’]\w{1,2}\b/g, ' ').match(/[\p{L}\p{N}_]+/gu) ?? [],
    /** Drops filler words. A name such as `maxAttempts` or `NOT_FOUND` counts whole and by its parts. */
    processTerm: (term) => {
      const filler =
        /^(an?|and|are|be|by|can|do|does|for|from|how|i|if|in|is|it|its|me|my|of|on|or|should|that|the|this|to|what|when|where|which|why|with|you|your)$/;
      const words = new Set([term, ...term.split(/_|(?<=[a-z])(?=[A-Z])/)].map((word) => word.toLowerCase()));
      return [...words]
        .filter((word) => word !== '' && !filler.test(word))
        .map((word) => globalThis.taskdSearch.stemmer(word));
    },
  },
  searchOptions: {
    // Only the last word can be unfinished, and a short word with one letter changed is another word.
    prefix: (term, i, terms) => i === terms.length - 1 && term.length > 2,
    fuzzy: (term) => (term.length > 5 ? 1 : false),
    weights: { prefix: 0.2, fuzzy: 0.15 },
    // Almost every page has these words, and many users say "job" for a run.
    boostTerm: (term, _i, terms) => {
      // MiniSearch doesn't show the query to `boostDocument`, which it calls afterwards.
      globalThis.taskdSearch.termCount = terms.length;
      return ['job', 'run', 'task', 'taskd'].includes(term) ? 0.3 : 1;
    },
    // The many short entries of the reference lower the average length. With the default `b`, sections would lose.
    bm25: { k: 1.2, b: 0.5, d: 0.5 },
    boost: { title: 2, titles: 1, text: 1.5 },
    /** Prefers the pages that most users need, and the top of a page, which has its example. */
    boostDocument: (id, term, { titles }) => {
      const isTop = titles.length === 0;
      // Each section of the page of limits is a table, which lacks the words that ask for it.
      for (const [page, words] of isTop || id.includes('/rules/limits.html') ? globalThis.taskdSearch.stems : []) {
        if (words.includes(term) && id.includes(`/${page}.html`)) return 4;
      }
      // A word or two ask for a subject, which a guide explains. More words may ask for the rule in one entry.
      if (/#.*\./.test(id)) return 0.25 * Math.min(globalThis.taskdSearch.termCount, 5);
      if (id.includes('/internals/')) return 0.35;
      // People write these pages, and they have the facts that the guide leaves out. The rest is generated.
      if (/\/reference\/(rules|procedures)\//.test(id)) return 0.9;
      if (id.includes('/reference/')) return 0.55;
      const isSpecial = /\/(move\/|guide\/(django|http-workers))/.test(id);
      return (isSpecial ? 0.7 : 1) * (isTop ? 1.3 : 1);
    },
  },
};
