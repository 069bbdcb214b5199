import { beginSession, endSessions, issueLink, listSessions, type Method } from '../../net/wire/methods.js';
import { isoInstant } from '../../text/shown-instants.js';
import { type TokenView, tokenView } from './token-manager.js';

/** A token, the secret of a link, or a person whom the caller has identified. */
export type SessionSource =
  { readonly sourceToken: string } | { readonly link: string } | { readonly name: string; readonly rights: string[] };

export interface NewSecret {
  readonly view: TokenView;
  readonly secret: string;
}

export type AskKeeper = <Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn) => Promise<A>;

export class SessionManager {
  readonly #askKeeper: AskKeeper;

  constructor(askKeeper: AskKeeper) {
    this.#askKeeper = askKeeper;
  }

  async begin(source: SessionSource): Promise<NewSecret> {
    const { token, view } = await this.#askKeeper(beginSession, source);
    return { secret: token, view: tokenView(view ?? {}) };
  }

  /** `consoleUrl` is the console of the server that has issued the link. It is empty if that server has none. */
  async issueLink(name: string, rights: readonly string[]): Promise<NewSecret & { readonly consoleUrl: string }> {
    const { secret, view, consoleUrl } = await this.#askKeeper(issueLink, { name, rights: [...rights] });
    return { secret, consoleUrl, view: tokenView(view ?? {}) };
  }

  async list(): Promise<readonly TokenView[]> {
    return (await this.#askKeeper(listSessions, {})).tokens.map(tokenView);
  }

  /** Ends the session with this id, or all sessions and unused links with this name. Returns the sessions. */
  async end(idOrName: string): Promise<readonly TokenView[]> {
    return (await this.#askKeeper(endSessions, { token: idOrName })).tokens.map(tokenView);
  }
}

/** The part of a one-time link that follows the console's address. Browsers don't send it, so no proxy logs it. */
export function linkFragment(secret: string): string {
  return `#/sign-in?link=${secret}`;
}

export function sessionJson({ id, name, rights, issuedMs, expiresMs }: TokenView): Record<string, unknown> {
  return { id, name, rights, began: isoInstant(issuedMs), expires: isoInstant(expiresMs) };
}
