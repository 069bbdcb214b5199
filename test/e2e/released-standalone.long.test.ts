/** The folders of one broker. */
import { clusters } from '../support/released-folders.js';
import { checkReleases } from './released-checks.js';

await checkReleases(clusters[0]);
