import { sentenceOf } from '../../base/reason.js';
import { chinese } from './chinese.js';
import { chineseReasons } from './chinese-reasons.js';
import { english, type TextKey } from './english.js';
import type { Reason } from './generated/api.js';
import { plainText } from './plain-text.js';

export type { TextKey };

const languageKey = 'taskd-language';
const chosen = localStorage.getItem(languageKey) ?? navigator.language;
let isChinese = chosen.toLowerCase().startsWith('zh');
document.documentElement.lang = languageTag();

export function languageTag(): string {
  return isChinese ? 'zh-CN' : 'en';
}

/** Toggles between English and Chinese. The caller must then re-render the page. */
export function switchLanguage(): void {
  isChinese = !isChinese;
  localStorage.setItem(languageKey, languageTag());
  document.documentElement.lang = languageTag();
}

export function text(key: TextKey, ...values: readonly (string | number)[]): string {
  return (isChinese ? chinese : english)[key].replace(/\{(\d)\}/g, (_, index) => String(values[Number(index)]));
}

/** Translates a reason. `sentence` is the server's English, which is also shown for a reason that is unknown here. */
export function reasonText(reason: Reason | undefined, sentence: string): string {
  return plainText((isChinese && reason && sentenceOf({ ...reason }, chineseReasons)) || sentence);
}
