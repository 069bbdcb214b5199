const { timeZone } = Intl.DateTimeFormat().resolvedOptions();
/** The browser's time zone. UTC if the browser can't tell. */
export const browserZone: string = !timeZone || timeZone === 'Etc/Unknown' ? 'UTC' : timeZone;

const formats = new Map<string, Intl.DateTimeFormat>();

/** The date and the time of day in `zone`. Formatters are slow to create, and a log shows thousands of times. */
export function dayAndTime(at: string | number, zone: string): [day: string, time: string] {
  if (!formats.has(zone)) {
    const day = { year: 'numeric', month: '2-digit', day: '2-digit' } as const;
    const time = { hour: '2-digit', minute: '2-digit', second: '2-digit', hourCycle: 'h23' } as const;
    formats.set(zone, new Intl.DateTimeFormat('en', { ...day, ...time, timeZone: zone }));
  }
  const date = new Date(at);
  if (Number.isNaN(date.getTime())) return [String(at), ''];
  const parts = Object.fromEntries(
    formats
      .get(zone)!
      .formatToParts(date)
      .map(({ type, value }) => [type, value]),
  );
  return [
    [parts['year'], parts['month'], parts['day']].join('-'),
    [parts['hour'], parts['minute'], parts['second']].join(':'),
  ];
}

/** The console's one format of time, in both languages: `2030-12-31 14:05:09`. */
export function timeText(at: string | number, zone = browserZone): string {
  return dayAndTime(at, zone).join(' ');
}
