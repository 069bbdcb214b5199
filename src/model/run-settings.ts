/** The settings that a run shows. Those of its policy come from the catalogue, so a new one needs no code here. */

import { taskd } from '../net/wire/generated/messages.js';
import { encodeBriefly } from '../net/wire/protobuf.js';
import { labelsIn, listsLength } from './labels.js';
import { type RunPolicy, runPolicyIn } from './policy.js';
import { attemptsDefault } from './retry-defaults.js';
import { Bit, inheritable } from './setting-origins.js';

/** The settings of a run, under their names in `runs.submit`. Each is absent if it has its default. */
export interface RunSettings extends RunPolicy {
  /** The setting `retry.attemptsMax`. */
  readonly attemptsMax?: number;
  /** The setting `retry.delaysMs`. */
  readonly delaysMs?: readonly number[];
  /** The time limit of one attempt. */
  readonly timeoutMs?: number;
  /** From 1 to 9. */
  readonly priority?: number;
  /** The `overlap` of the run's submission. That of a job is not shown here. */
  readonly overlap?: 'cancel-previous' | 'skip';
  /** The idempotency key of the submission that created the run. A replay has that of its dead letter. */
  readonly idempotencyKey?: string;
  /** How long after `createdMs` the idempotency key is kept. Absent if the run no longer holds the key. */
  readonly idempotencyMs?: number;
}

/** Returns undefined if the run has only defaults, or is erased. @internal */
export function settingsIn(view: taskd.RunView): RunSettings | undefined {
  if (view.isErased) return undefined;
  const { attemptsMax, delaysMs, timeoutMs, priority, idempotencyKey, idempotencyMs, links } = view;
  // In the history of releases up to 0.3.0, a run has no policy, but some of its settings in the links.
  const policy = view.policy ?? (links?.key || links?.uses?.length ? { ...links, parts: 0 } : undefined);
  let settings: { -readonly [K in keyof RunSettings]: RunSettings[K] } | undefined;
  if (policy !== undefined) settings = runPolicyIn(policy);
  if (links?.labels?.length) (settings ??= {}).labels = labelsIn(links.labels);
  if (attemptsMax > 0 && attemptsMax !== attemptsDefault) (settings ??= {}).attemptsMax = attemptsMax;
  if (delaysMs.length > 0) (settings ??= {}).delaysMs = delaysMs;
  if (timeoutMs > 0) (settings ??= {}).timeoutMs = timeoutMs;
  if (priority > 0) (settings ??= {}).priority = priority;
  if (idempotencyKey) (settings ??= {}).idempotencyKey = idempotencyKey;
  if (idempotencyMs != null) (settings ??= {}).idempotencyMs = idempotencyMs;
  return settings && Object.keys(settings).length > 0 ? settings : undefined;
}

/** Those of a run's settings that come from its task. @internal */
export function taskSettingsIn(
  settings: RunSettings,
  { inherited, ownLabels, ownUses }: taskd.TaskOrigins,
): RunSettings {
  const ofTask: Record<string, unknown> = {};
  for (const name of inheritable) {
    if (name === 'delayMs' || name === 'debounce') continue;
    const value = settings[name];
    if (value === undefined || (inherited & Bit[name]) === 0) continue;
    if (name === 'labels' || name === 'uses') {
      const entries = Object.entries(value).filter(([each]) => !(name === 'uses' ? ownUses : ownLabels).includes(each));
      if (entries.length > 0) ofTask[name] = Object.fromEntries(entries);
    } else ofTask[name] = value;
  }
  return ofTask;
}

/** In a message, a run's settings take at most three times this many bytes. @internal */
export function settingsLength({ links, policy, idempotencyKey }: taskd.RunView.$Properties): number {
  return listsLength(links) + (policy ? encodeBriefly(taskd.RunPolicy, policy).pos : 0) + (idempotencyKey?.length ?? 0);
}
