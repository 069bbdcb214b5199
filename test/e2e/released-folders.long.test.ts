/** The folders of three brokers. */
import { clusters } from '../support/released-folders.js';
import { checkReleases } from './released-checks.js';

await checkReleases(clusters[1]);
