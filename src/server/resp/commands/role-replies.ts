// What ROLE and INFO say about replication. It depends on the port of the connection, and agrees
// with what SENTINEL says about that port.

import { type Address, reachableAddress, splitAddress } from '../../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import type { Reply } from '../../../redis/commands/replies/reply.ts';
import type { ClientCall } from '../../../redis/server-state/client-call.ts';

type Fields = (readonly [name: string, value: string | number])[];

/** Returns the host and port at which the caller reaches an advertised address. */
export function findEndpoint({ session }: ClientCall, address: Address) {
  return splitAddress(reachableAddress(address, session.localAddress));
}

export function describeRole(call: ClientCall): MaybePromise<Reply> {
  const { server, session } = call;
  if (session.role === 'sentinel') return ['sentinel', server.sentinel.names];
  if (session.role === 'master') {
    return ['master', 0, listOwnReplicas(call).map(({ host, port }) => [host, `${port}`, '0'])];
  }
  return thenOrNow(server.sentinel.fetchView(), (view) => {
    const { host, port } = findMasterEndpoint(call);
    return ['slave', host, port, view === undefined ? 'connect' : 'connected', 0];
  });
}

/** Returns the first fields of INFO's section Replication. */
export function listRoleFields(call: ClientCall): Fields {
  if (call.session.role === 'slave') {
    const { host, port } = findMasterEndpoint(call);
    return [
      ['role', 'slave'],
      ['master_host', host],
      ['master_port', port],
      ['master_link_status', call.server.sentinel.hasQuorum ? 'up' : 'down'],
      ['master_sync_in_progress', 0],
      ['slave_repl_offset', 0],
      ['slave_read_only', 0],
      ['connected_slaves', 0],
    ];
  }
  const replicas: Fields = listOwnReplicas(call).map(({ host, port }, index) => {
    return [`slave${index}`, `ip=${host},port=${port},state=online,offset=0,lag=0`];
  });
  const role: Fields = isReadyCheckOfReplica(call) ? [] : [['role', 'master']];
  return [...role, ['connected_slaves', replicas.length], ...replicas];
}

/**
 * ioredis disconnects if its first INFO has another role than it has asked a sentinel for, but
 * accepts an INFO without a role. A Redis port that is listed as a replica serves both roles, and
 * cannot know which role the client wants.
 */
function isReadyCheckOfReplica({ args, server, session }: ClientCall): boolean {
  if (args.length > 1 || session.hasReceivedInfo) return false;
  return session.libraryName.startsWith('ioredis') && server.sentinel.mayRedisPortBeReplica;
}

/** Returns the fields of INFO's section Sentinel. */
export function listSentinelFields(call: ClientCall): Fields {
  const { names, view } = call.server.sentinel;
  const { host, port } = findMasterEndpoint(call);
  const state = [
    `status=${view === undefined ? 'odown' : 'ok'}`,
    `address=${host}:${port}`,
    `slaves=${view?.replicas.length ?? 0}`,
    `sentinels=${(view?.sentinels.length ?? 0) + 1}`,
  ].join(',');
  const masters: Fields = names.map((name, index) => [`master${index}`, `name=${name},${state}`]);
  return [['sentinel_masters', names.length], ['sentinel_tilt', 0], ...masters];
}

/** Without a view, the Redis port of this machine stands for the master that is down. */
export function findMasterEndpoint(call: ClientCall) {
  const { sentinel, port } = call.server;
  if (sentinel.view !== undefined) return findEndpoint(call, sentinel.view.master.masterAddress);
  const { host } = splitAddress(call.session.localAddress);
  return { host, port: sentinel.listPorts().shared ?? port };
}

/**
 * Every Redis port is a master for cluster clients, but only the named master has replicas. A
 * standalone server names none, because its clients may reach only a proxy.
 */
function listOwnReplicas(call: ClientCall) {
  if (call.server.redisMode === 'standalone') return [];
  const { view } = call.server.sentinel;
  if (view === undefined || view.master !== view.own || view.listsRedisPorts) return [];
  return view.replicas.flatMap(({ address, isUp }) => (isUp ? findEndpoint(call, address) : []));
}
