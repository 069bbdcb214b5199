/** Encodes the body of a call of the processor `http`, and finds the charset of a body that it receives. */
import { isLosslessNumber } from 'lossless-json';
import { jsonText } from '../json.js';

const formType = 'application/x-www-form-urlencoded';
const percent = 0x25;
const plus = 0x2b;
const isEscapedInForm = Array.from({ length: 128 }, (_, code) => "!'()~".includes(String.fromCharCode(code)));

export interface HttpBody {
  readonly type: string;
  readonly text: string;
}

/**
 * A string is sent as it is. Any other value is sent as a form if `contentType` asks for one, and otherwise as JSON.
 * Returns the problem if the value doesn't fit the content type.
 */
export function encodeBody(body: unknown, contentType = ''): HttpBody | string {
  if (typeof body === 'string') return { type: 'text/plain; charset=utf-8', text: body };
  const type = contentType.split(';')[0]!.trim().toLowerCase();
  if (type.startsWith('multipart/')) return `body can't be encoded as ${type}: give it as text, or use ${formType}`;
  if (type !== formType) return { type: 'application/json', text: jsonText(body) };
  if (isScalar(body) || Array.isArray(body)) return 'body must be text or an object of fields to be sent as a form';
  const pairs: string[] = [];
  for (const [name, field] of Object.entries(body as object)) {
    for (const value of Array.isArray(field) ? field : [field]) {
      if (!isScalar(value))
        return `body.${name} is nested, which a form can't be: write a field such as "${name}[key]"`;
      pairs.push(`${uriText(name)}=${uriText(String(value ?? ''))}`);
    }
  }
  return { type, text: formText(pairs.join('&')) };
}

export function charsetOf(contentType = ''): string {
  return /charset="?([\w-]+)/i.exec(contentType)?.[1] ?? 'utf-8';
}

/** Replaces unpaired surrogates first, because `encodeURIComponent` refuses them. */
const uriText = (text: string): string => encodeURIComponent(text.replace(/\p{Surrogate}/gu, '\ufffd'));

/**
 * Turns the output of `encodeURIComponent` into that of `URLSearchParams`: a space is `+`, and `!'()~` are escaped.
 * `URLSearchParams` itself needs too much time and memory for a large form.
 */
function formText(encoded: string): string {
  const digits = '0123456789ABCDEF';
  const bytes = Buffer.allocUnsafe(encoded.length * 3);
  let length = 0;
  for (let at = 0; at < encoded.length; at++) {
    const code = encoded.charCodeAt(at);
    if (code === percent && encoded[at + 1] === '2' && encoded[at + 2] === '0') {
      bytes[length++] = plus;
      at += 2;
    } else if (isEscapedInForm[code]) {
      bytes[length++] = percent;
      bytes[length++] = digits.charCodeAt(code >> 4);
      bytes[length++] = digits.charCodeAt(code & 15);
    } else bytes[length++] = code;
  }
  return bytes.toString('latin1', 0, length);
}

const isScalar = (value: unknown): boolean => typeof value !== 'object' || value === null || isLosslessNumber(value);
