/**
 * Recognizes make-up working days. Where a weekend day is worked in exchange for a longer holiday, as in China, feeds
 * list that day among the holidays. iCalendar has no property for this, so most feeds say it in the event's title.
 */

const madeUp = 'make[- ]?up|compensat\\w+|special|extra|additional|adjusted|alternate|substitute|swapped|transferred';
const working = new RegExp(
  [
    '[补補]班|(?<![不无無]|不用|不[需必]要?|[无無][需须須]|停止|暂停|暫停)上班|(?<!非)工作日|(?:^|[\\s(\\[【「])班(?:$|[\\s)\\]】」])',
    `\\b(?:${madeUp}) work(?:ing)?[- ]?day`,
    '(?:^|[(\\[:] ?| [-–] )work(?:ing)?[- ]?(?:day|saturday|sunday|weekend)\\b',
    '(?<!\\p{L})(?:рабоч(?:ий день|ая суббота)|munkanap|làm bù)',
  ].join('|'),
  'iu',
);
const resting = /(?<![不无無])(?:放假|休假)|[([【「]休[)\]】」]|day off|выходной|pihenőnap/iu;

export const isCalledOff = (title: string): boolean => resting.test(title.normalize('NFKC'));

/** `unclear`: the text calls the event a day off, and then mentions a working day. */
export function titleKind(title: string): 'working' | 'unclear' | undefined {
  const plain = title.normalize('NFKC');
  const workingAt = plain.search(working);
  if (workingAt === -1) return undefined;
  return resting.test(plain.slice(0, workingAt)) ? 'unclear' : 'working';
}
