/**
 * Decodes the bodies of answers and callbacks by the WHATWG Encoding Standard. The `TextDecoder` of Node.js differs
 * from it without an error, for example in Big5 and EUC-KR.
 */
import { getBOMEncoding, TextDecoder } from '@exodus/bytes/encoding.js';

/** Windows code pages. Java and Python write them as cp932, ms932 or windows-932, and the standard lacks most. */
const codePages: Readonly<Record<string, string>> = {
  874: 'windows-874',
  932: 'shift_jis',
  936: 'gbk',
  949: 'euc-kr',
  950: 'big5',
};

export function charsetOf(contentType = ''): string | undefined {
  return /charset\s*=\s*["']?([\w-]+)/i.exec(contentType)?.[1];
}

/** A byte-order mark overrides the declared charset. */
function encodingOf(bytes: Uint8Array, charset: string): string {
  const marked = getBOMEncoding(bytes);
  if (marked !== null) return marked;
  if (/^utf-16$/i.test(charset) && bytes[0] === 0) return 'utf-16be';
  const page = /^(?:x-)?(?:cp|ms|windows)-?(\d+)$/i.exec(charset)?.[1];
  return codePages[page ?? ''] ?? charset.replace(/^latin-/i, 'latin');
}

/**
 * Throws a `RangeError` for an unknown charset, and a `TypeError` for invalid bytes. With `isCut`, an incomplete last
 * character is dropped.
 */
export function decodeBody(bytes: Uint8Array, charset: string, isCut = false): string {
  return new TextDecoder(encodingOf(bytes, charset), { fatal: true }).decode(bytes, { stream: isCut });
}

export interface AnswerText {
  readonly text: string;
  /** Set if the text may differ from what the service meant. */
  readonly note?: string;
}

/** Tries the charset of the header, then UTF-8, then the charset that an XML or HTML document declares. */
export function decodeAnswer(bytes: Buffer, contentType: string | undefined, isCut: boolean): AnswerText {
  const declared = charsetOf(contentType);
  const head = bytes.toString('latin1', 0, 1_024);
  const own = /<(?:\?xml|meta)\s[^>]*?(?:encoding|charset)\s*=\s*["']?([\w-]+)/i.exec(head)?.[1];
  for (const charset of [declared, 'utf-8', own]) {
    try {
      if (charset !== undefined) return { text: decodeBody(bytes, charset, isCut) };
    } catch {
      // Try the next charset.
    }
  }
  const charset = (declared ?? own ?? 'utf-8').slice(0, 40);
  try {
    const text = new TextDecoder(encodingOf(bytes, charset)).decode(bytes, { stream: isCut });
    return {
      text,
      note: `the answer is not valid ${charset}, so some bytes were replaced: name its charset in Content-Type`,
    };
  } catch {
    return {
      text: bytes.toString(),
      note: `the charset ${charset} is not supported, so some bytes were replaced: answer in UTF-8`,
    };
  }
}
