// Hides the cluster under `redis-mode = "standalone"`, where the commands of Redis Cluster fail as
// they do on a standalone Redis. Kvorum's own client still gets the slot map and the notices, with
// which it survives the loss of a node. Every release of it sends KV.CLUSTER first.

import { error } from '../../../redis/commands/replies/reply.ts';
import type { ClientCall, ServerCommand } from '../../../redis/server-state/client-call.ts';

export const CLUSTER_DISABLED = error('ERR This instance has cluster support disabled');

export function isClusterHidden({
  server,
  session,
}: Pick<ClientCall, 'server' | 'session'>): boolean {
  return server.redisMode === 'standalone' && !session.isKvorumClient;
}

/** Makes a command and its subcommands fail while the cluster is hidden. */
export function requireCluster(command: ServerCommand): ServerCommand {
  const { run, subcommands } = command;
  return {
    ...command,
    run: run && ((call) => (isClusterHidden(call) ? CLUSTER_DISABLED : run(call))),
    subcommands: subcommands?.map(requireCluster),
  };
}
