/** Encodes the body of a call of the processor `http`. */
import { isLosslessNumber } from 'lossless-json';
import { jsonText } from '../json.js';

const formType = 'application/x-www-form-urlencoded';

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
  const form = new URLSearchParams();
  for (const [name, field] of Object.entries(body as object)) {
    for (const value of [field].flat()) {
      if (!isScalar(value))
        return `body.${name} is nested, which a form can't be: write a field such as "${name}[key]"`;
      form.append(name, String(value ?? ''));
    }
  }
  return { type, text: form.toString() };
}

const isScalar = (value: unknown): boolean => typeof value !== 'object' || value === null || isLosslessNumber(value);
