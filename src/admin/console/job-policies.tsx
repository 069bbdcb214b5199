import type { ComponentChildren, VNode } from 'preact';
import type { Job, SkipReason } from './generated/api.js';
import { List } from './list.js';
import { plainText } from './plain-text.js';
import { count } from './quantities.js';
import { Pair } from './run.js';
import { fieldsOf, groups, type SettingName, settings } from './settings.js';
import { type TextKey, text } from './texts.js';
import { Time } from './times.js';

const reasons: Readonly<Record<SkipReason, TextKey>> = {
  overlap: 'skipOverlap',
  missed: 'skipMissed',
  merged: 'skipMerged',
  clock: 'skipClock',
};
const optionalNames: readonly SettingName[] = ['afterWithinMs', ...groups.flatMap(({ names }) => names)];

/** Renders the optional settings that a job uses, as entries of a `<dl>`. */
export function Policies({ of: job }: { of: Job }): VNode {
  const fields = fieldsOf(job);
  const shown = (name: SettingName): ComponentChildren => {
    const { kind, choices } = settings[name];
    const choice = choices?.[fields[name]];
    if (choice !== undefined) return text(choice);
    if (name === 'start' || name === 'end') return <Time at={job[name]!} withDistance />;
    return kind.control === 'checkbox' ? text('yes') : plainText(fields[name].replaceAll('\n', ', '));
  };
  return (
    <>
      {optionalNames
        .filter((name) => fields[name] !== '')
        .map((name) => (
          <Pair key={name} title={text(settings[name].title)}>
            {shown(name)}
          </Pair>
        ))}
    </>
  );
}

/** Shows a job's skipped fires (those that created no run): the totals by reason, and the most recent skips. */
export function Skips({ of: { skips, skippedBy } }: { of: Job }): VNode | null {
  if (skips === undefined || skippedBy === undefined) return null;
  const totals = (Object.keys(reasons) as SkipReason[]).filter((reason) => skippedBy[reason] > 0);
  return (
    <details class="skips">
      <summary>
        <strong>{text('skips')}</strong>{' '}
        <span class="quiet">
          {totals.map((reason) => `${text(reasons[reason])}: ${count(skippedBy[reason])}`).join(' · ')}
        </span>
      </summary>
      <List
        rows={skips.map((skip, i) => ({ ...skip, id: String(i) })).reverse()}
        nameOf={({ id }) => id}
        empty="none"
        columns={[
          { title: 'fire', cell: ({ fire }) => fire && <Time at={fire} withDistance /> },
          { title: 'reason', cell: ({ reason }) => text(reasons[reason]) },
          { title: 'skipCount', cell: (skip) => count(skip.count) },
        ]}
      />
    </details>
  );
}
