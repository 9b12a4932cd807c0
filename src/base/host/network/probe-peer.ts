// Tests whether this node can talk to another node, by a connection that ends after the handshake.

import type { Address } from '../../ids.ts';
import { type LinkFault, NO_RESPONSE } from '../../link-fault.ts';
import { silentLog } from '../node-log.ts';
import { OutgoingConnection, type OutgoingOptions } from './outgoing-connection.ts';
import { PeerNames } from './peer-names.ts';

/** This leaves time to connect twice, with TLS and without it. */
const PROBE_TIMEOUT_MS = 4_000;

/** Resolves with undefined if the node that advertises the address `peer` responds there. */
export async function probePeer(
  options: Pick<OutgoingOptions, 'peer' | 'own' | 'security'>,
): Promise<LinkFault | undefined> {
  const { promise, resolve } = Promise.withResolvers<LinkFault | undefined>();
  const onGreeted = (answerer: Address) => {
    const why = `another node (${answerer}) responds there`;
    resolve(answerer === options.peer ? undefined : { cause: 'address', why });
  };
  const connection = new OutgoingConnection({
    ...options,
    channel: 'gossip',
    names: new PeerNames(silentLog),
    log: silentLog,
    onGreeted,
    onLost: (_, fault) => resolve(fault ?? NO_RESPONSE),
  });
  const timer = setTimeout(() => resolve(NO_RESPONSE), PROBE_TIMEOUT_MS);
  try {
    connection.connect();
    return await promise;
  } finally {
    clearTimeout(timer);
    connection.close();
  }
}
