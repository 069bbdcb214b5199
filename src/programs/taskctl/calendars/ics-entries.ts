/** Reads what the events of an iCalendar feed say about their days: their titles, categories and regions. */

import type { FeedEntry } from './day-choice.js';
import { type DayKind, readDescription } from './day-words.js';
import { allOf, type Component, has, textOf, unescaped } from './ics-components.js';
import { isCalledOff, titleKind } from './working-days.js';

const specialDay = 'X-APPLE-SPECIAL-DAY';
/** These say whether an event blocks time. A feed that has several values may tell its days off with them. */
const busyNames = ['TRANSP', 'X-MICROSOFT-CDO-BUSYSTATUS'];

export function feedEntries(events: readonly Component[]): FeedEntry[] {
  const isApple = events.some((event) => has(event, specialDay, 'WORK-HOLIDAY'));
  const varying = busyNames.filter(
    (name) => new Set(events.map((event) => textOf(event, name)).filter(Boolean)).size > 1,
  );
  const shared = sharedDescriptions(events);
  return events.map((event) => {
    const [title, description] = [textOf(event, 'SUMMARY'), textOf(event, 'DESCRIPTION')];
    const { labels, regions } = readDescription(description);
    const others = [
      labels.length === 0 && shared.has(description) ? description : '',
      ...allOf(event, 'CATEGORIES').flatMap(({ value }) => unescaped(value).split(',')),
      ...varying.map((name) => textOf(event, name)),
    ];
    return {
      title,
      labels: [...labels, ...others.map((each) => each.trim()).filter(Boolean)],
      regions,
      mark: appleMark(event, title, isApple),
    };
  });
}

/** A short description that events with different titles share is a category, in whatever language. */
function sharedDescriptions(events: readonly Component[]): Set<string> {
  const lastTitles = new Map<string, string>();
  const shared = new Set<string>();
  for (const event of events) {
    const [title, description] = [textOf(event, 'SUMMARY'), textOf(event, 'DESCRIPTION')];
    if (!/^[^\d\n]{1,40}$/.test(description) || title.includes(description)) continue;
    if ((lastTitles.get(description) ?? title) !== title) shared.add(description);
    lastTitles.set(description, title);
  }
  return shared;
}

/** Apple's feed marks its days off. Its other events are festivals and solar terms, on which people work. */
function appleMark(event: Component, title: string, isApple: boolean): DayKind | undefined {
  if (has(event, specialDay, 'ALTERNATE-WORKDAY')) return 'working';
  if (has(event, specialDay, 'WORK-HOLIDAY')) return 'off';
  return isApple && !isCalledOff(title) && titleKind(title) === undefined ? 'ordinary' : undefined;
}
