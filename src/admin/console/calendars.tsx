import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { withoutLookAlikes } from '../../base/look-alikes.js';
import { calendarDay, dayWords } from '../../base/typed-dates.js';
import type { Action } from './actions.js';
import { get, pathOf } from './api.js';
import { ActionDialog } from './dialog.js';
import { useEdits } from './edits.js';
import type { CalendarList, JobCalendar } from './generated/api.js';
import { ActionButton, Answer, List } from './list.js';
import { useLoaded } from './loading.js';
import { attempt, notify } from './notices.js';
import { may } from './rights.js';
import type { Send } from './sender.js';
import { text } from './texts.js';

const refreshMs = 10_000;

/** `stored` is undefined for a new calendar. */
interface Edited {
  readonly name: string;
  readonly stored?: JobCalendar;
}

const calendarPath = (app: string, name: string): string => pathOf(['apps', app, 'calendars', name]);

/** The calendars of an app. */
export function Calendars({ app }: { app: string }): VNode {
  const [edited, setEdited] = useState<Edited>();
  const path = pathOf(['apps', app, 'calendars']);
  const loaded = useLoaded(path, refreshMs, async (signal) => (await get<CalendarList>(path, signal)).calendars);
  // The list has only names, so the version is that of the moment at which the question is asked.
  const versions = new Map<string, string>();
  const remove: Action<string> = {
    name: 'remove',
    question: 'removeCalendarSure',
    applies: () => true,
    isAllowed: () => may('manage', app),
    async notesOn([name]) {
      versions.set(name!, String((await get<JobCalendar>(calendarPath(app, name!))).version));
      return [];
    },
    perform: (name, send) =>
      send('DELETE', pathOf(['apps', app, 'calendars', name], { expectedVersion: versions.get(name) })),
  };
  const edit = (name: string): Promise<void> =>
    attempt(async () => setEdited({ name, stored: await get<JobCalendar>(calendarPath(app, name)) }));
  const close = (): void => {
    setEdited(undefined);
    loaded.reload();
  };
  return (
    <>
      <header class="subtitle">
        <h2>{text('calendars')}</h2>
        {may('manage', app) && (
          <button type="button" onClick={() => setEdited({ name: '' })}>
            {text('newCalendar')}
          </button>
        )}
      </header>
      <Answer
        of={loaded}
        show={(names) => (
          <List
            rows={names}
            nameOf={(name) => name}
            empty="noCalendars"
            columns={[{ title: 'name', cell: (name) => name }]}
            buttons={(name) => (
              <>
                <button type="button" onClick={() => edit(name)}>
                  {text(may('manage', app) ? 'edit' : 'showDays')}
                </button>
                <ActionButton action={remove} row={name} name={name} onDone={loaded.reload} />
              </>
            )}
          />
        )}
      />
      {edited && <CalendarDialog app={app} of={edited} onClose={close} />}
    </>
  );
}

interface CalendarDialogProps {
  readonly app: string;
  readonly of: Edited;
  readonly onClose: () => void;
}

/** A word that is no date stays as it is, so that the server's error names it. */
function datesIn(typed: string): string[] {
  const words = typed.split('\n').map(withoutLookAlikes).flatMap(dayWords);
  return words.map((word) => calendarDay(word) ?? word);
}

/** Applies another person's additions and removals to the user's list. */
function mergedDates(mine: string, theirs: string, before: string): string {
  const [now, old] = [new Set(datesIn(theirs)), new Set(datesIn(before))];
  const kept = datesIn(mine).filter((date) => now.has(date) || !old.has(date));
  return [...new Set([...kept, ...[...now].filter((date) => !old.has(date))])].join('\n');
}

function CalendarDialog({ app, of, onClose }: CalendarDialogProps): VNode {
  const [typed, setTyped] = useState(of.name);
  const isNew = of.stored === undefined;
  const name = isNew ? typed.trim() : of.name;
  const path = calendarPath(app, name);
  const { fields, set, save } = useEdits(of.stored, {
    path,
    fieldsOf: (stored) => ({ days: stored?.days.join('\n') ?? '', workdays: stored?.workdays?.join('\n') ?? '' }),
    titleOf: (which) => which,
    taken: text('calendarExists', name),
    merge: mergedDates,
  });
  const mayChange = may('manage', app);
  const perform = async (send: Send): Promise<void> => {
    const lists = { days: datesIn(fields.days), workdays: datesIn(fields.workdays) };
    await save((expectedVersion) => send('PUT', path, { ...lists, expectedVersion }));
    notify(text('saved', name));
  };
  const list = (which: keyof typeof fields, rows: number): VNode => (
    <>
      <label>
        {text(which)}
        <textarea
          readOnly={!mayChange}
          rows={rows}
          spellcheck={false}
          value={fields[which]}
          onInput={(event) => set(which, event.currentTarget.value)}
        />
      </label>
      <p class="quiet">{text(`${which}Note`)}</p>
    </>
  );
  return (
    <ActionDialog
      title={isNew ? text('newCalendar') : mayChange ? text('editJob', name) : name}
      action={mayChange ? text('save') : undefined}
      {...{ perform, onClose }}
    >
      <label>
        {text('name')}
        <input
          required
          pattern=".*\S.*"
          disabled={!isNew}
          value={typed}
          onInput={(event) => setTyped(event.currentTarget.value)}
        />
      </label>
      {list('days', 8)}
      {list('workdays', 4)}
    </ActionDialog>
  );
}
