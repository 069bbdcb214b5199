/**
 * Which release can read a cluster's data. One number decides that for all logs and files: the replay rules. So anything
 * that an older release would misread needs a new number in replay-rules.ts, also outside a shard's log.
 * server/upgrade.ts says when a cluster begins to use a number.
 */
import { ErrorCode, TaskdError } from '../base/errors.js';
import { settingName } from '../base/setting-names.js';
import { replayRulesBudgets, replayRulesFloor, replayRulesNewest, replayRulesTasks } from './replay-rules.js';

export interface Release {
  /** Such as `0.3.0`. Empty if the data doesn't name its release. */
  readonly name: string;
  /** The newest replay rules that the release knows, or that the data uses. */
  readonly rules: number;
}

/** The last release that doesn't check the rules of its data. Data and servers that name no rules count as this one. */
export const uncheckedRelease: Release = { name: '0.3.0', rules: replayRulesBudgets };
/** The oldest release whose servers may run beside this one's. */
export const floorRelease: Release = { name: '0.5.0', rules: replayRulesFloor };
/** The release that this code is, or will become. */
export const ownRelease: Release = { name: '0.6.0', rules: replayRulesNewest };
/** The releases with which a server can stay compatible, oldest first. */
const releases: readonly Release[] = [
  uncheckedRelease,
  { name: '0.4.0', rules: replayRulesTasks },
  floorRelease,
  ownRelease,
];

/** Reads the value of `--compatible-with`. Returns what is wrong with it if it names no such release. */
export function parseRelease(text: string): Release | string {
  const wanted = text.trim().replace(/^v/i, '');
  const found = releases.find(({ name }) => name === wanted || name === `${wanted}.0`);
  const names = `${releases
    .slice(0, -1)
    .map(({ name }) => name)
    .join(', ')} or ${ownRelease.name}`;
  return found ?? `must be ${names}; the only way back to an older release is a backup from before the upgrade`;
}

/** What data with these rules needs. This code must know them. */
export function releaseFor(rules: number): Release {
  return { name: releases.find((release) => release.rules >= rules)!.name, rules };
}

/** The error of a program that acts as the release `own`, and has found that `what` needs a newer one. */
export function newerData(what: string, needed: Release, own: Release = ownRelease): TaskdError {
  const isKnown = needed.rules <= ownRelease.rules;
  const remedy = isKnown
    ? `its upgrade is complete, so remove ${settingName('--compatible-with')}. The only way back to ${own.name} is a backup from before that`
    : `this taskd knows only rules ${ownRelease.rules}, so start that release`;
  const text = `${needs(what, isKnown ? releaseFor(needed.rules) : needed)}: ${remedy}`;
  return new TaskdError(ErrorCode.UNSUPPORTED_VERSION, text);
}

/**
 * Returns why the server `who` must not use the cluster's data, or undefined if it may. `rules` is what that server has
 * announced: 0 if it is of an unchecked release.
 */
export function olderServer(who: string, rules: number, needed: Release): string | undefined {
  if ((rules || uncheckedRelease.rules) >= needed.rules) return undefined;
  return `${needs("the cluster's data", needed)}: start ${who} with that release, and without ${settingName('--compatible-with')}`;
}

function needs(what: string, { name, rules }: Release): string {
  const release = name === '' ? `a newer release than ${ownRelease.name}` : `taskd ${name} or later`;
  return `${what} needs ${release} (replay rules ${rules})`;
}

/** The end of each refusal of a feature that needs newer rules than its shard has. */
export const completeUpgrade: string = `update it first, and remove ${settingName('--compatible-with')} from all servers that have it`;
