/**
 * Lets a release write data folders, and adds them to test/golden/releases/.
 *   npm run build && node build/scripts/release-folders.js BUILT_CLONE_OF_THE_RELEASE && npm run format
 *
 * The servers, the client and the worker are the release's. Each set of folders has a file in release-folders/, which
 * says what the set holds. A set that exists is kept.
 */

import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { clusters, releasesFolder } from '../test/support/released-folders.js';
import { recordAnswers } from './release-folders/answers.js';
import { recordChats } from './release-folders/chats.js';
import { recordDeclared } from './release-folders/declared.js';
import { recordFlows } from './release-folders/flows.js';
import type { Recording } from './release-folders/recording.js';
import { release } from './release-folders/release.js';
import { recordServices } from './release-folders/services.js';
import { recordSignals } from './release-folders/signals.js';
import { recordTasks } from './release-folders/tasks.js';

/** Each key is the start of the names of the set's files. */
const sets: Record<string, Recording> = {
  '': recordAnswers,
  'flows-': recordFlows,
  'services-': recordServices,
  'tasks-': recordTasks,
  'signals-': recordSignals,
  'declared-': recordDeclared,
  'chats-': recordChats,
};

const { version } = JSON.parse(readFileSync(join(release, 'package.json'), 'utf8'));
const target = join(releasesFolder, version);
mkdirSync(target, { recursive: true });
for (const { name, size } of clusters) {
  for (const [set, record] of Object.entries(sets)) {
    const prefix = join(target, `${set}${name}`);
    if (existsSync(`${prefix}-1.bin`)) continue;
    const temporary = mkdtempSync(join(tmpdir(), 'taskd-release-'));
    const folders = Array.from({ length: size }, (_, i) => join(temporary, String(i + 1)));
    try {
      await record(folders, prefix);
    } finally {
      rmSync(temporary, { recursive: true, force: true });
    }
    process.stdout.write(`wrote ${prefix}*\n`);
  }
}
