/** The fields that a worker's schema has added to a run's arguments. See `RunStep.defaults`. */

import { digestTextLength } from '../../../../base/digest.js';
import { defaultsBytesMax } from '../../../../model/steps.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { StoredDefaults } from '../tables/journals/journal.js';
import type { Tables } from '../tables/shard-state.js';

/** The two fields in which each message has them. */
export type DefaultsFields = Pick<taskd.RunStep.$Properties, 'defaults' | 'defaultsArtifact'>;

/** False if the message has no defaults, or invalid ones. */
export function hasDefaults({ defaults, defaultsArtifact }: DefaultsFields): boolean {
  const length = defaults?.length ?? 0;
  if (defaultsArtifact) return length === 0 && defaultsArtifact.length === digestTextLength;
  return length > 0 && length <= defaultsBytesMax;
}

/** Copies the bytes, which may point into a reused buffer. */
export function copiedDefaults({ defaults, defaultsArtifact }: DefaultsFields): DefaultsFields {
  return defaultsArtifact ? { defaultsArtifact } : { defaults: new Uint8Array(defaults!) };
}

/** Undefined unless the run has defaults for its present arguments. */
export function defaultsOf(state: Tables<'runs' | 'journals'>, row: number): StoredDefaults | undefined {
  const stored = state.journals.of(row)?.defaults;
  return stored?.mark === argumentsMark(state, row) ? stored : undefined;
}

export function fieldsOfDefaults(stored: StoredDefaults | undefined): DefaultsFields | undefined {
  return stored && (stored.artifact ? { defaultsArtifact: stored.artifact.digest } : { defaults: stored.bytes });
}

/** Changes with the run's arguments. A replay that keeps them has the same number, even if there are none. */
export function argumentsMark({ runs }: Tables<'runs'>, row: number): number {
  return runs.arguments.get(row) === 0 ? 0 : runs.argumentsAt(row);
}
