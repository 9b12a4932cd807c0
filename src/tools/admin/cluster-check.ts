// Checks an address that a node has advertised, before it gets any credentials. Such an address is
// valid in the network of the nodes. Behind a forwarded port, or after the address has been reused,
// it may lead to another cluster.
//
// The check prevents accidents. The UUID is no secret, so only TLS exposes an impostor.

import { KvorumError } from '../../base/errors.ts';
import type { Address } from '../../base/ids.ts';
import type { SocketOptions } from '../client/open-socket.ts';
import { ReplyError } from '../client/reply-parser.ts';
import { RespConnection } from '../client/resp-connection.ts';

/**
 * Returns the cluster UUID of the node at a Redis or HTTP address, without logging in. A cluster
 * has none until all its members have connected. Rejects with UNREACHABLE or NO_ANSWER.
 */
export async function readClusterUuid(
  address: Address,
  { timeoutMs, tls }: SocketOptions,
): Promise<string | undefined> {
  const connection = await RespConnection.open(address, { timeoutMs, tls, mayBeHttp: true });
  const reply = await connection.send('KV.CLUSTER').finally(() => connection.close());
  return reply === null || reply instanceof ReplyError ? undefined : String(reply);
}

/** Rejects with UNREACHABLE unless the node at `address` reports this UUID. */
export async function requireCluster(
  address: Address,
  clusterUuid: string | undefined,
  options: SocketOptions,
): Promise<void> {
  if ((await readClusterUuid(address, options)) !== clusterUuid) throw otherClusterError(address);
}

export function otherClusterError(address: Address): KvorumError {
  const why = `the advertised address ${address} does not lead to this cluster`;
  const fix = "Run the command on a machine from which the members' addresses reach this cluster.";
  return new KvorumError('UNREACHABLE', why, fix);
}
