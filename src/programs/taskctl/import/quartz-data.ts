/** Parses the JOB_DATA column of Quartz's database tables. */
import { isLosslessNumber, parse } from 'lossless-json';
import { utf8Text } from '../../../text/json.js';
import { readJavaMap } from './java-map.js';
import { exactNumber, type JobData, type JobValue } from './quartz-values.js';

/** Parses one JOB_DATA cell. Returns undefined if it can't be read. */
export function readJobData(cell: Buffer): JobData | undefined {
  const text = byteaText(cell.toString('latin1'));
  if (text.startsWith('\xac\xed')) return readJavaMap(Buffer.from(text, 'latin1'));
  if (text.startsWith('{')) return jsonData(Buffer.from(text, 'latin1'));
  // With `useProperties`, Quartz writes a file of Java properties, which starts with a comment.
  return text === '' || text.startsWith('#') ? properties(text) : undefined;
}

/** Reads what the JSON serializers of Quartz.NET write. */
function jsonData(bytes: Buffer): JobData | undefined {
  const jobValue = (value: unknown): JobValue => {
    if (isLosslessNumber(value)) return exactNumber(value.value);
    return value === null || typeof value === 'string' || typeof value === 'boolean' ? value : undefined;
  };
  try {
    const entries = Object.entries(parse(utf8Text(bytes) ?? '') as object).filter(([key]) => key !== '$type');
    return new Map(entries.map(([key, value]) => [key, jobValue(value)]));
  } catch {
    return undefined;
  }
}

/** Decodes the two text forms of PostgreSQL's bytea. Returns other data unchanged. */
function byteaText(text: string): string {
  if (text.startsWith('\\x')) return Buffer.from(text.slice(2), 'hex').toString('latin1');
  if (!/^(?:\\254|#\\01[25])/.test(text)) return text;
  return text.replace(/\\([0-3][0-7]{2})|\\\\/g, (_, octal = '134') => String.fromCharCode(Number.parseInt(octal, 8)));
}

const escapes: Readonly<Record<string, string>> = { t: '\t', n: '\n', r: '\r', f: '\f' };

/** Reads what `Properties.store` writes: one `key=value` on each line. */
function properties(text: string): JobData | undefined {
  const plain = (part: string): string =>
    part.replace(/\\(u[\da-fA-F]{4}|.)/g, (_, code: string) =>
      code.length > 1 ? String.fromCharCode(Number.parseInt(code.slice(1), 16)) : (escapes[code] ?? code),
    );
  const data = new Map<string, string>();
  for (const line of text.split(/[\r\n]+/)) {
    if (line === '' || line.startsWith('#')) continue;
    const at = line.replace(/\\./g, '__').indexOf('=');
    if (at === -1) return undefined;
    data.set(plain(line.slice(0, at)), plain(line.slice(at + 1)));
  }
  return data;
}
