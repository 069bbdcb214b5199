/**
 * Which release can read a cluster's data. One number decides that for all logs and files: the replay rules. So anything
 * that an older release would misread needs a new number in replay-rules.ts, also outside a shard's log.
 * server/upgrade.ts says when a cluster begins to use a number.
 */
import { ErrorCode, TaskdError } from '../base/errors.js';
import { settingName } from '../base/setting-names.js';
import {
  replayRulesBudgets,
  replayRulesCentre,
  replayRulesFloor,
  replayRulesNewest,
  replayRulesTasks,
} from './replay-rules.js';

export interface Release {
  /** Such as `0.3.0`. Empty if the data doesn't name its release. */
  readonly name: string;
  /** The newest replay rules that the release knows, or that the data uses. */
  readonly rules: number;
}

/** What data needs if it has no stamp. The releases up to 0.3.0 wrote none. */
export const unstampedRelease: Release = { name: '0.3.0', rules: replayRulesBudgets };
/** The oldest release whose libraries work with this one's servers. */
export const oldestLibrary: Release = { name: '0.5.0', rules: replayRulesCentre };
/** The oldest release whose servers may run beside this one's. */
export const floorRelease: Release = { name: '0.6.0', rules: replayRulesFloor };
/** The release that this code is, or will become. */
export const ownRelease: Release = { name: '0.7.0', rules: replayRulesNewest };
/** The releases that a stamp can name, oldest first. */
const releases: readonly Release[] = [
  unstampedRelease,
  { name: '0.4.0', rules: replayRulesTasks },
  oldestLibrary,
  floorRelease,
  ownRelease,
];

/** Reads the value of `--compatible-with`. Returns what is wrong with it if it names another release. */
export function parseRelease(text: string): Release | string {
  const { name } = floorRelease;
  const wanted = text.trim().replace(/^v/i, '');
  if (name === wanted || name === `${wanted}.0`) return floorRelease;
  return `must be ${name}; the only way back to an older release is a backup from before the upgrade`;
}

/** What data with these rules needs. This code must know them. */
export function releaseFor(rules: number): Release {
  return { name: releases.find((release) => release.rules >= rules)!.name, rules };
}

/**
 * The replay rules of the release that a library belongs to. `software` is such as `taskd-node/0.6.0` or
 * `taskd-python/0.6.0.dev0`. A newer release than this one counts as this one, and any other text as `oldestLibrary`.
 */
export function libraryRulesOf(software: string): number {
  const version = /^taskd-[a-z]+\/(\d+\.\d+)\.\d/.exec(software)?.[1] ?? '0.0';
  const known = releases.findLast(({ name }) => rankOf(name) <= rankOf(version));
  return Math.max(known?.rules ?? 0, oldestLibrary.rules);
}

/** Orders versions by their first two numbers. */
function rankOf(version: string): number {
  const [major, minor] = version.split('.').map(Number);
  return major! * 1_000_000 + minor!;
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
 * announced, or 0.
 */
export function olderServer(who: string, rules: number, needed: Release): string | undefined {
  if (rules >= Math.max(needed.rules, floorRelease.rules)) return undefined;
  if (needed.rules <= floorRelease.rules) return belowFloor(who);
  return `${needs("the cluster's data", needed)}: start ${who} with that release, and without ${settingName('--compatible-with')}`;
}

/** Why the server `who`, which has announced rules below the floor, can't be in this cluster. */
export function belowFloor(who: string): string {
  const { name } = floorRelease;
  const remedy = `complete the upgrade to ${name} first, or stop all servers and start them with ${ownRelease.name}`;
  return `${who} acts as a release before ${name}, which can't run beside ${ownRelease.name}: ${remedy}`;
}

function needs(what: string, { name, rules }: Release): string {
  const release = name === '' ? `a newer release than ${ownRelease.name}` : `taskd ${name} or later`;
  return `${what} needs ${release} (replay rules ${rules})`;
}
