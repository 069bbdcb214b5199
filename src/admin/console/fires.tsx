import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { get, pathOf } from './api.js';
import { cronInWords } from './cron-words.js';
import type { CronDialect, FireList } from './generated/api.js';
import { type Fields, parseField } from './settings.js';
import { messageText, text } from './texts.js';
import { timeText } from './time-text.js';
import { distanceText, wallTime } from './times.js';

/** Debounce delay between the last keystroke and the request to the server. */
const quietMs = 250;

interface FiresProps {
  readonly app: string;
  readonly fields: Fields;
  /** What the job has now. */
  readonly before: Fields;
}

/** Shows the next fire times of a form's cron expression, or the error if the server rejects its schedule. */
export function Fires({ app, fields, before }: FiresProps): VNode {
  const [cron, zone, { onlyWorkdays }] = [fields.cron.trim(), fields.zone.trim(), fields];
  const calendars = (parseField('calendars', fields.calendars) ?? []) as string[];
  // A job may keep its expression without naming a dialect.
  const dialect = fields.dialect || (cron === before.cron && before.dialect === '' ? 'cron' : '');
  const query = { cron, zone, dialect, onlyWorkdays };
  const path = pathOf(['fires'], calendars.length > 0 && app !== '' ? { ...query, app, calendars } : query);
  const [answer, setAnswer] = useState<Partial<FireList> & { zone?: string; cron?: string; problem?: string }>({});
  useEffect(() => {
    if (cron === '') {
      setAnswer({});
      return;
    }
    const controller = new AbortController();
    const ask = async (): Promise<void> => {
      try {
        setAnswer({ ...(await get<FireList>(path, controller.signal)), zone: zone || 'UTC', cron });
      } catch (error) {
        if (!controller.signal.aborted) setAnswer({ problem: (error as Error).message });
      }
    };
    const timer = setTimeout(ask, quietMs);
    return () => {
      clearTimeout(timer);
      controller.abort();
    };
  }, [cron, zone, path]);

  if (answer.problem !== undefined) return <p class="problem">{answer.problem}</p>;
  if (answer.fires === undefined) return <p class="quiet">{text('cronNote')}</p>;
  if (answer.fires.length === 0) return <p class="problem">{text('noFires')}</p>;
  return (
    <section class="fires">
      <p class="words">{cronInWords(answer.cron!, (dialect || 'cron') as CronDialect)}</p>
      {answer.warning !== undefined && <p class="why">{messageText(answer.warning)}</p>}
      <h2>{text('fires')}</h2>
      <ol>
        {answer.fires.map((at) => {
          const [there, here] = [timeText(at, answer.zone!), timeText(at)];
          return (
            <li key={at}>
              <span>{wallTime(at, answer.zone!)}</span>
              <span class="quiet">
                {answer.zone} · {here !== there && `${text('yourTime', here)} · `}
                {distanceText(at)}
              </span>
            </li>
          );
        })}
      </ol>
      <p class="quiet">{text('firesNote')}</p>
    </section>
  );
}
