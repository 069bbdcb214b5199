/**
 * The server side of the hello, the handshake that opens every connection.
 *
 * States: hello → (checking →) open | refused.
 * - hello: the server waits for the hello, and refuses any other frame. The hello must arrive within `helloDeadlineMs`.
 * - checking: the client's token or its account is being checked. The check must end before that same deadline. Servers
 *   that admit everyone skip this state.
 * - open: frames pass through to the rest of the pipeline.
 * - refused: the handshake failed. Either an error was sent and the server waits for the peer to disconnect, or the
 *   connection is already closed.
 */
import { ErrorCode, Retry, TaskdError } from '../../base/errors.js';
import {
  controlFrameBytesMax,
  frameBytesMax,
  heartbeatMs,
  helloDeadlineMs,
  inFlightCallsMax,
  nameLengthMax,
} from '../../base/limits.js';
import type { Runtime } from '../../runtime/runtime.js';
import { Handler, type Inbound, type UserEvent } from '../transport/channel.js';
import type { FrameCodec } from '../transport/frame-codec.js';
import type { Heartbeat } from '../transport/heartbeat.js';
import { WrongProtocolError } from '../transport/preface-handler.js';
import { type Frame, Kind } from '../wire/frame.js';
import { OutboundFrame } from '../wire/frame-writer.js';
import { taskd } from '../wire/generated/messages.js';
import { hello } from '../wire/methods.js';
import type { AccessControl, Principal } from './access.js';
import { toErrorInfo } from './error-info.js';
import { software } from './hello-client.js';

/** How a server identifies itself in its answer to a hello. */
export interface NodeIdentity {
  readonly nodeId: string;
  /** Increases each time the node starts. */
  readonly incarnation: number;
  readonly roles: readonly string[];
  readonly clusterId: string;
  /** The public key hash of the cluster's certificate authority, as `sha256:<hash>`. Optional. */
  readonly authority?: string | undefined;
  /** The address that the server registers, as `plainAddress` formats it. */
  readonly advertised?: string | undefined;
}

export interface AdmissionEvents {
  /** The hello completed. `principal` is undefined without access control. */
  admitted(request: taskd.Hello, principal: Principal | undefined): void;
  /** The peer has no valid token, or its account is not admitted. */
  unauthenticated(request: taskd.Hello, error: TaskdError): void;
  /** The peer does not speak taskd's protocol and is being disconnected. `guess` is the likely protocol. */
  wrongProtocol(guess: string): void;
}

export class HelloServer extends Handler {
  readonly #runtime: Runtime;
  readonly #identity: NodeIdentity;
  readonly #codec: FrameCodec;
  readonly #heartbeat: Heartbeat;
  readonly #events: AdmissionEvents;
  readonly #access: AccessControl | undefined;
  readonly #accountRefusal: (() => Promise<TaskdError | undefined>) | undefined;
  readonly #deadlineMs: number;
  #state: 'hello' | 'checking' | 'open' | 'refused' = 'hello';

  constructor(
    runtime: Runtime,
    identity: NodeIdentity,
    codec: FrameCodec,
    heartbeat: Heartbeat,
    events: AdmissionEvents,
    access: AccessControl | undefined,
    accountRefusal?: () => Promise<TaskdError | undefined>,
  ) {
    super();
    this.#accountRefusal = accountRefusal;
    this.#access = access;
    this.#runtime = runtime;
    this.#identity = identity;
    this.#codec = codec;
    this.#heartbeat = heartbeat;
    this.#events = events;
    this.#deadlineMs = runtime.clock.monotonicMs() + helloDeadlineMs;
  }

  override channelActive(): void {}

  override channelRead(message: Inbound): void {
    const frame = message as Frame;
    if (this.#state === 'open') {
      if (frame.kind === Kind.REQ && frame.method === hello.id) {
        this.#refuse(new TaskdError(ErrorCode.INVALID, 'a connection may send only one hello'), frame.correlation);
      } else this.next.channelRead(frame);
      return;
    }
    if (this.#state === 'hello') this.#admit(frame);
    else if (this.#state === 'checking') {
      this.#refuse(new TaskdError(ErrorCode.UNAUTHENTICATED, 'wait for the answer to the hello'), frame.correlation);
    }
  }

  override channelReadComplete(): void {
    if (this.#state === 'open') this.next.channelReadComplete();
  }

  override userEvent(event: UserEvent): void {
    if (this.#state === 'open') this.next.userEvent(event);
    else this.channel.close('end', 'the peer disconnected before its hello');
  }

  override writabilityChanged(isWritable: boolean): void {
    if (this.#state === 'open') this.next.writabilityChanged(isWritable);
  }

  override exceptionCaught(error: Error): void {
    if (this.#state === 'open') {
      this.next.exceptionCaught(error);
      return;
    }
    if (error instanceof WrongProtocolError) {
      this.#events.wrongProtocol(error.guess);
      this.channel.close('reset', error.message);
      return;
    }
    if (error instanceof TaskdError && error.code === ErrorCode.UNSUPPORTED_VERSION) {
      this.#refuse(error, 0);
      return;
    }
    this.channel.close('reset', error.message);
  }

  override channelInactive(error: Error | undefined): void {
    if (this.#state === 'open') this.next.channelInactive(error);
    // Mark the connection as refused, so that a token check still in flight can't admit it.
    else this.#state = 'refused';
  }

  override tick(nowMs: number, wasPaused: boolean): void {
    if ((this.#state === 'hello' || this.#state === 'checking') && nowMs >= this.#deadlineMs) {
      this.#state = 'refused';
      this.channel.close('reset', `no hello within ${helloDeadlineMs} ms`);
      return;
    }
    this.next.tick(nowMs, wasPaused);
  }

  #admit(frame: Frame): void {
    if (frame.kind !== Kind.REQ || frame.method !== hello.id) {
      this.#refuse(new TaskdError(ErrorCode.UNAUTHENTICATED, 'the first frame must be a hello'), frame.correlation);
      return;
    }
    let request: taskd.Hello;
    try {
      request = frame.decode(taskd.Hello);
    } catch (error) {
      this.#refuse(error as TaskdError, frame.correlation);
      return;
    }
    const { nodeId } = this.#identity;
    if (request.expectedNodeId !== '' && request.expectedNodeId !== nodeId) {
      const text = `this is node ${nodeId}, not ${request.expectedNodeId.slice(0, nameLengthMax)}`;
      this.#refuse(new TaskdError(ErrorCode.WRONG_NODE, text, { retry: Retry.OTHER, hint: nodeId }), frame.correlation);
      return;
    }
    if (request.clientId.length > nameLengthMax || request.kind.length > nameLengthMax) {
      const text = `the client id and kind may have at most ${nameLengthMax} characters each`;
      this.#refuse(new TaskdError(ErrorCode.INVALID, text), frame.correlation);
      return;
    }
    const { correlation } = frame;
    if (this.#access === undefined && this.#accountRefusal === undefined) {
      this.#open(request, undefined, correlation);
      return;
    }
    this.#state = 'checking';
    this.#check(request).then(
      (principal) => {
        if (this.#state === 'checking') this.#open(request, principal, correlation);
      },
      (cause: unknown) => {
        if (this.#state !== 'checking') return;
        const error =
          cause instanceof TaskdError
            ? cause
            : new TaskdError(ErrorCode.INTERNAL, 'the token could not be checked', { cause });
        this.#events.unauthenticated(request, error);
        this.#refuse(error, correlation);
      },
    );
  }

  async #check({ token }: taskd.Hello): Promise<Principal | undefined> {
    const access = this.#access;
    if (access === undefined) {
      const refusal = await this.#accountRefusal?.();
      if (refusal !== undefined) throw refusal;
      return undefined;
    }
    const remedy =
      "connect with the cluster's connection string, taskd://…, or run taskctl on the server's machine, as the user " +
      'that runs taskd, with the data folder in TASKD_DATA, and without --server or TASKD_SERVER';
    if (!this.channel.isEncrypted) {
      throw new TaskdError(ErrorCode.UNAUTHENTICATED, `this server only accepts encrypted connections: ${remedy}`);
    }
    if (token === '') throw new TaskdError(ErrorCode.UNAUTHENTICATED, `this server requires a token: ${remedy}`);
    return access.check(token);
  }

  #open(request: taskd.Hello, principal: Principal | undefined, correlation: number): void {
    this.#state = 'open';
    this.#codec.open();
    this.#heartbeat.begin(heartbeatMs);
    this.#events.admitted(request, principal);
    this.#write(Kind.RES, correlation, taskd.HelloOk, {
      nodeId: this.#identity.nodeId,
      incarnation: this.#identity.incarnation,
      roles: [...this.#identity.roles],
      clusterId: this.#identity.clusterId,
      features: [],
      controlFrameBytesMax,
      dataFrameBytesMax: frameBytesMax,
      heartbeatMs,
      inFlightMax: inFlightCallsMax,
      serverTimeMs: this.#runtime.clock.wallMs(),
      software,
      ...(this.#identity.authority === undefined ? {} : { authority: this.#identity.authority }),
      ...(this.#identity.advertised === undefined ? {} : { advertised: this.#identity.advertised }),
    });
    this.next.channelActive();
  }

  /** Sends `error` and waits for the peer to disconnect. */
  #refuse(error: TaskdError, correlation: number): void {
    if (this.#state !== 'open') this.#state = 'refused';
    this.#write(Kind.ERR, correlation, taskd.ErrorInfo, toErrorInfo(error, this.#runtime, hello.name));
    this.channel.close('leave', error.message);
  }

  #write(kind: Kind, correlation: number, codec: OutboundFrame['codec'], message: unknown): void {
    const out = new OutboundFrame();
    out.kind = kind;
    out.method = hello.id;
    out.correlation = correlation;
    out.codec = codec;
    out.message = message;
    this.previous.write(out);
  }
}
