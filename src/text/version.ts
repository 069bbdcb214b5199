import { readFileSync } from 'node:fs';

let known: string | undefined;

/** The version in package.json. It is read once, because an install may replace the file while this process runs. */
export function version(): string {
  if (known === undefined) {
    const text = readFileSync(new URL('../../../package.json', import.meta.url), 'utf8');
    known = (JSON.parse(text) as { version: string }).version;
  }
  return known;
}
