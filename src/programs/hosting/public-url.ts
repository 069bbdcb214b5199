import { InputError } from '../../text/input-error.js';
import { plainText } from '../../text/typed-text.js';

/** Parses `--public-url`. The result ends with a slash, so that paths can be appended to it. */
export function parsePublicUrl(text: string): string {
  const plain = plainText(text);
  if (!/^https?:\/\/[^/]/i.test(plain) || !URL.canParse(plain)) {
    throw new InputError('must begin with https:// or http:// and a host, such as https://ops.example.org/taskd/');
  }
  const { origin, pathname, username, password, search, hash } = new URL(plain);
  if (username + password + search + hash !== '' || /[;,]/.test(pathname)) {
    throw new InputError('must have only a host, a port and a path, such as https://ops.example.org/taskd/');
  }
  return `${origin}${pathname.replace(/\/*$/, '/')}`;
}
