/** What all HTTP servers of taskd share: they can refuse a request before its body, and the client gets the refusal. */
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerOptions,
  type ServerResponse,
} from 'node:http';
import { countMoved } from './garbage-limit.js';

/** A refused client that has sent nothing for this long may be waiting for the end of the connection. */
const silentMs = 1_000;
const awaitingContinue = new WeakMap<IncomingMessage, ServerResponse>();

/** `serve` must call `admitBody` before it reads a body. The caller must limit how long a body may take. */
export function createHttpServer(options: ServerOptions, serve: RequestListener): Server {
  const listener: RequestListener = (request, response) => {
    response.prependListener('finish', () => request.complete || discardBody(request));
    serve(request, response);
  };
  return createServer(options, listener).on('checkContinue', (request, response) => {
    // The HttpClient of Java 17 hangs if it gets a final answer in place of the status 100.
    if (request.headers['user-agent']?.startsWith('Java-http-client/')) response.writeContinue();
    else awaitingContinue.set(request, response);
    listener(request, response);
  });
}

/** Returns false if the declared length is above `bytesMax`. Otherwise answers `Expect: 100-continue`. */
export function admitBody(request: IncomingMessage, bytesMax: number): boolean {
  if (Number(request.headers['content-length']) > bytesMax) return false;
  awaitingContinue.get(request)?.writeContinue();
  return true;
}

/**
 * Keeps the connection open until the body of an answered request has ended. Some clients, such as Java's, send the
 * whole body before they read. Closing earlier would reset the connection, and they would miss the answer.
 */
function discardBody(request: IncomingMessage): void {
  const { socket } = request;
  if (socket.destroyed) return;
  const { destroySoon } = socket;
  request.on('data', ({ length }: Buffer) => countMoved(length));
  request.once('end', () => (socket.destroySoon = destroySoon)).resume();
  // Node.js calls this after the last answer of a connection, and has no option for a lingering close.
  socket.destroySoon = () => {
    let { bytesRead } = socket;
    const timer = setInterval(() => {
      if (socket.bytesRead === bytesRead) socket.end();
      bytesRead = socket.bytesRead;
    }, silentMs).unref();
    socket.once('close', () => clearInterval(timer));
    request.once('end', () => socket.destroySoon());
  };
}
