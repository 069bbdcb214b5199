import t from '../../../support/tap.js';
import { wipeStories } from './stories.js';

for (const [title, run] of wipeStories) t.test(title, (t) => t.resolves(run()));
