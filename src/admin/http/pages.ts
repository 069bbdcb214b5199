import { readdirSync, readFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { extname } from 'node:path';

const folder = new URL('../../../console/', import.meta.url);
const types: Readonly<Record<string, string>> = {
  '.css': 'text/css; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.svg': 'image/svg+xml',
};

/**
 * Content Security Policy: the page runs only its own scripts, talks only to this server, and can't be shown inside
 * another page.
 */
const policy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
].join('; ');

interface Page {
  readonly type: string;
  readonly caching: string;
  readonly body: Buffer;
}

/** The files of the console, by path. Requests are served only from this cache, so they can't reach any other file. */
let pages: ReadonlyMap<string, Page> | undefined;

/** Reads the files at the first call. */
export function consolePages(): ReadonlyMap<string, Page> {
  if (pages !== undefined) return pages;
  const read = new Map<string, Page>();
  const body = readFileSync(new URL('page.html', folder));
  read.set('/', { type: 'text/html; charset=utf-8', caching: 'no-store', body });
  for (const name of readdirSync(folder)) {
    const type = types[extname(name)];
    if (type === undefined) continue;
    // Safe to cache indefinitely, because the file name contains a content hash.
    const caching = 'public, max-age=31536000, immutable';
    read.set(`/console/${name}`, { type, caching, body: readFileSync(new URL(name, folder)) });
  }
  pages = read;
  return read;
}

/** Serves the console file at `path`. Returns false if there is no such file. */
export function servePage(path: string, response: ServerResponse): boolean {
  if (path !== '/' && !path.startsWith('/console/')) return false;
  let page: Page | undefined;
  try {
    page = consolePages().get(path);
  } catch (error) {
    response.writeHead(500, { 'content-type': 'text/plain' });
    response.end(`the console can't be read; install taskd again: ${(error as Error).message}\n`);
    return true;
  }
  if (page === undefined) return false;
  response.writeHead(200, {
    'content-type': page.type,
    'content-length': page.body.length,
    'cache-control': page.caching,
    'content-security-policy': policy,
    'x-content-type-options': 'nosniff',
    'referrer-policy': 'no-referrer',
  });
  response.end(page.body);
  return true;
}
