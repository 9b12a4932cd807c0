// The interface through which the peer network uses TLS and cluster secrets. OPEN_PEERS is the
// default and has neither. security.ts implements the interface from the configured files.

import type { Server, Socket } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import type { Address } from '../../ids.ts';
import type { ConnectionBudget } from './connection-budget.ts';
import type { GreetingOptions } from './peer-greeting.ts';

export interface PeerSecurity {
  /** Returns the secrets for a new connection, and whether the peer must authenticate. */
  proofs(): Pick<GreetingOptions, 'secrets' | 'mustProve'>;
  /**
   * Returns the TLS options for a connection to a peer, or undefined if this node does not use TLS.
   */
  dialOptions(peer: Address): ConnectionOptions | undefined;
  /** Whether this node falls back to plaintext for a peer that does not support TLS. */
  readonly mayBePlain: boolean;
  /** Adds TLS termination between a server's incoming connections and its listener. */
  guard(server: Server, budget?: ConnectionBudget): void;
  /**
   * Returns the reason to reject a peer because of its invalid or missing certificate, or undefined
   * if the peer is accepted.
   */
  refusalOf(socket: Socket, caller: Address): string | undefined;
}

export const OPEN_PEERS: PeerSecurity = {
  proofs: () => ({ secrets: [], mustProve: false }),
  dialOptions: () => undefined,
  mayBePlain: true,
  guard: () => undefined,
  refusalOf: () => undefined,
};
