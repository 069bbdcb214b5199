import type { taskd } from '../../wire/generated/messages.js';

/** A frame between name servers. The core fills in the sender. */
export type PeerMessage = taskd.PeerFrame.$Properties;

/**
 * What the driver must do. It must perform effects in the order in which the core returns them.
 *
 * - `changed`: an instance appeared, changed or disappeared in the clients' view. Tell the watchers of its service.
 * - `send`: send the frame to the peer named in `to`, or to all peers. If a link is down, drop the frame, because the
 *   peer will ask for the changes that it missed. If the dropped frame was for a single peer, also call the core's
 *   `unsent`.
 * - `store`: make the incarnation durable, and then call `incarnationStored`. The core doesn't use the incarnation
 *   before this call.
 * - `end`: close the session's connection, so that its client registers again.
 * - `state`: one of the flags `isReady`, `isCold`, `isComplete` and `isFrozen` changed (see `viewState`). Tell all
 *   watchers.
 * - `protection`: a service became protected, or is no longer protected (see protection.ts). Tell the watchers of this
 *   service.
 * - `wake`: call the core's `flush` at `atMs` on the monotonic clock. A newer `wake` replaces the previous one.
 * - `stop`: another live process has this node's id. Stop this process, and log the reason.
 */
export type RegistryEffect =
  | {
      readonly kind: 'changed';
      readonly namespace: string;
      readonly group: string;
      readonly service: string;
      readonly instanceId: string;
    }
  | { readonly kind: 'send'; readonly to: string; readonly message: PeerMessage }
  | { readonly kind: 'store'; readonly incarnation: number }
  | { readonly kind: 'end'; readonly sessionId: number }
  | { readonly kind: 'state' }
  | {
      readonly kind: 'protection';
      readonly namespace: string;
      readonly group: string;
      readonly service: string;
      readonly isProtected: boolean;
    }
  | { readonly kind: 'wake'; readonly atMs: number }
  | { readonly kind: 'stop'; readonly reason: string };

/** Value of `to` that broadcasts a `send` effect to all peers. */
export const allPeers = '*';
