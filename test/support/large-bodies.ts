/** The ways in which HTTP clients send a body that is too large. */
import { once } from 'node:events';
import { connect } from 'node:net';

/** Sends everything before it reads. Resolves with the answer up to the end of its JSON, or with an interim answer. */
export async function rawPost(url: string, headers: readonly string[], body: Buffer | string = ''): Promise<string> {
  const { hostname, host, port, pathname } = new URL(url);
  const socket = connect(Number(port), hostname).pause();
  await once(socket, 'connect');
  socket.write(
    [`POST ${pathname} HTTP/1.1`, `Host: ${host}`, 'Content-Type: application/json', ...headers, '\r\n'].join('\r\n'),
  );
  await new Promise((resolve, reject) => socket.on('error', reject).write(body, resolve));
  let answer = '';
  for await (const chunk of socket) {
    answer += chunk;
    if (/}|100 Continue/.test(answer)) break;
  }
  return answer;
}

/** The answers to a body of `bytes` that is only declared, is sent whole, or is one chunk of an unfinished body. */
export async function answersToLargeBody(url: string, bytes: number, ...headers: string[]): Promise<string[]> {
  const declared = [...headers, `Content-Length: ${bytes}`];
  const body = Buffer.alloc(bytes, ' ');
  const chunk = Buffer.concat([Buffer.from(`${bytes.toString(16)}\r\n`), body]);
  return [
    await rawPost(url, declared),
    await rawPost(url, [...declared, 'Expect: 100-continue']),
    await rawPost(url, [...declared, 'Expect: 100-continue'], body),
    await rawPost(url, declared, body),
    await rawPost(url, [...declared, 'Connection: close'], body),
    await rawPost(url, [...headers, 'Transfer-Encoding: chunked'], chunk),
  ];
}
