/** The words with which holiday feeds say whether a day is off. There is no standard for this. */

/** `ordinary` is a day like any other, such as an observance. A `short` day is worked, even on a weekend. */
export type DayKind = 'off' | 'working' | 'short' | 'ordinary';

/** The form in which titles and labels are compared. */
export const folded = (text: string): string =>
  text
    .normalize('NFKC')
    .toLowerCase()
    .replace(/[‘’`]/g, "'")
    .replace(/[\s_-]+/g, ' ')
    .trim();

const anyOf = (...parts: string[]): RegExp => new RegExp(parts.join('|'), 'u');
const wholly = (...parts: string[]): RegExp => new RegExp(`^(?:${parts.join('|')})$`, 'u');

const offLabel = wholly(
  '(?:(?:public|national|federal|bank|statutory|legal|official|gazetted|regular) ?)+holidays?',
  'public|days? off|non ?working(?: days?)?|weekend',
  '(?:gesetzlicher? |nationaler? )?feiertage?|jours? fériés?|(?:día )?festivos?|feriados?(?: nacional)?|festività',
  'hari libur nasional|法定(?:节假日|節假日|假日|假期|节日)|公[众眾共]假[期日]|國定假日|放假|休息日|休|祝日|공휴일',
  'государственный праздник|(?:дополнительный )?выходной(?: день)?|нерабочий(?: праздничный)? день|riigipüha',
);
const ordinaryLabel = wholly(
  '(?:\\S+ ){0,2}observances?|not an? (?:public |bank )?holiday|seasons?|solar terms?|clock change.*|sporting event',
  'optional(?: holiday)?|restricted holiday|school|unofficial|commemorations?|awareness days?',
  'gedenktage?|kein (?:gesetzlicher )?feiertag|celebración|data comemorativa|ricorrenza|perayaan',
  '(?:二十四|24)?[节節][气氣]|(?:国际|國際|传统|傳統|西方)[节節]日|[纪紀記]念日|非法定.*|不放假|祭日|기념일',
  'памятн(?:ая дата|ый день)|профессиональный праздник|riiklik tähtpäev',
);
const shortDay = anyOf(
  '\\b(?:short(?:ened)?|reduced) ?(?:work(?:ing)? ?)?days?\\b|^short(?:ened)?$|\\bpre ?holidays?\\b',
  'сокращ[её]н|предпразднич|скорочен|передсвятков|lühendatud|verkürzter arbeitstag',
);
const halfDay = anyOf(
  '\\bhalf ?(?:day|holiday)s?\\b|\\bearly ?clos|\\bcloses? early\\b|\\bfrom (?:noon|\\d+ ?pm)\\b',
  'halber (?:feier|arbeits)?tag|halbtag|demi journée|medio día|yarım gün|半天|半日',
);
const localLabel = wholly('(?:common )?(?:regional|local|state|provincial) holiday|regionaler feiertag');

const alwaysWorked = anyOf(
  "valentine|valentinstag|saint valentin|san valent[ií]n|hallowe'?en|groundhog|april fool|earth day|tax day",
  'daylight saving|summer time (?:begins|starts|ends)|sommerzeit|sommartid|winterzeit|zeitumstellung|cyber monday',
  '情人[节節]|万圣[节夜]|萬聖[節夜]|愚人[节節]|七夕|バレンタイン|ハロウィン|святого валентина',
  '^(?:[小大][寒暑雪]|立[春夏秋冬]|雨水|惊蛰|驚蟄|[谷穀]雨|小[满滿]|芒[种種]|夏至|[处處]暑|[白寒]露|霜降)$',
);
const mostlyWorked = anyOf(
  "(?:mother|father|grandparent)'?s'? day|mothering sunday|ash wednesday|guy fawkes|bonfire night",
  'muttertag|nikolaus|\\d\\. advent|fête des [mp]ères|día del padre|[母父][亲親][节節]|元宵|[母父]の日',
);

/** What a category or a type says about its days, if anything. */
export function labelKind(label: string): DayKind | undefined {
  const text = folded(label);
  return offLabel.test(text) ? 'off' : ordinaryLabel.test(text) ? 'ordinary' : shortenedKind(label);
}

/** A half holiday that falls on a weekend is not worked, whereas a shortened working day is. */
export function shortenedKind(text: string): DayKind | undefined {
  return shortDay.test(folded(text)) ? 'short' : halfDay.test(folded(text)) ? 'ordinary' : undefined;
}

/** True for a label that says that a holiday applies only in some places. */
export const isLocal = (label: string): boolean => localLabel.test(folded(label));
/** True for the title of a day that is a public holiday nowhere. */
export const isNeverOff = (title: string): boolean => alwaysWorked.test(folded(title));
/** True for the title of a day that is a public holiday in few countries or none. */
export const isObservance = (title: string): boolean => isNeverOff(title) || mostlyWorked.test(folded(title));

export interface Description {
  readonly labels: readonly string[];
  readonly regions: readonly string[];
}

/** Reads a description that begins with the type of its day, such as "Public holiday in Bavaria, Saxony". */
export function readDescription(text: string): Description {
  const [line = '', hint = ''] = text.slice(0, 2_000).trim().split('\n');
  const start = line.split(/ [-–] |[.:;(（：。]/, 1)[0]!.trim();
  // In every language, Google follows "Observance" with a line on how to hide these in its settings.
  if (/Google.*[>＞›]/.test(hint)) return { labels: ['Observance'], regions: [] };
  const [, type = '', places = ''] = /^(.{1,40}?) (?:in|en|em) (.+)$/.exec(line) ?? [];
  if (labelKind(type) !== undefined) return { labels: [type], regions: places.split(/, */) };
  const isLabel = start.length < 60 && (labelKind(start) !== undefined || isLocal(start));
  return { labels: isLabel ? [start] : [], regions: [] };
}
