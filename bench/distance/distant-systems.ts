// Kvorum, Valkey and etcd in several data centers, behind one interface. Each has one server for
// each copy, and syncs every write. "Leader" also stands for the primary of Valkey.

import { ok } from 'node:assert/strict';
import { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { addressOf, type RunningNode, startCluster } from '../../test/support/cluster-fixture.ts';
import { RELAYED_SITE } from '../../test/support/network/peer-relay.ts';
import { until } from '../../test/support/until.ts';
import { EtcdClient, EtcdSystem } from '../cluster/etcd-system.ts';
import { findLeader } from '../parts/failover.ts';
import { type RivalProgram, RivalServer } from '../rival-server.ts';
import { type LongLinks, RELAY_HOST } from './long-links.ts';

const POLLING = { everyMs: 250 };
const REPLY_MS_MAX = 60_000;
const FIELD = 'field';

export interface Setup {
  /** The data center of each server. */
  readonly dataCenters: readonly string[];
  readonly links: LongLinks;
  /** Registers a step that stops the system. */
  defer(stop: () => void | Promise<void>): void;
}

export interface DistantSystem {
  readonly name: string;
  /** Connects a client in the data center of the server with this index. */
  connect(index: number): Promise<DistantClient>;
  /** Returns the index of the leading server. */
  findLeader(): Promise<number>;
}

export interface DistantClient {
  /** Writes a value to each key in one pipeline, in the fastest way that keeps a second copy. */
  writePlain(keys: readonly string[], nextValue: () => string): Promise<void>;
  /** Reads what writePlain() has written, without leaving the data center. */
  readLocal(key: string): Promise<string | undefined>;
  /** Writes a value to each key in one pipeline, and waits for a majority of all servers. */
  writeLogged(keys: readonly string[], nextValue: () => string): Promise<void>;
  /** Reads the latest value that writeLogged() has written in any data center. */
  readLatest(key: string): Promise<string | undefined>;
}

/** With the preset `active-active`, the same commands stay in the client's data center. */
export async function startKvorum(
  preset: 'local-quorum' | 'active-active',
  { dataCenters, links, defer }: Setup,
): Promise<DistantSystem> {
  const copies = [...Map.groupBy(dataCenters, (name) => name)].map(([name, { length }]) => {
    return `${name} = ${length}`;
  });
  const keyspace = ['number = 0', 'name = "default"', `n = { ${copies.join(', ')} }`];
  const { nodes, stop } = await startCluster({
    nodes: dataCenters.length,
    dataCenters,
    sites: dataCenters.map(() => RELAYED_SITE),
    flags: ['--gossip', 'wan'],
    configuration: ['[[keyspaces]]', ...keyspace, `preset = "${preset}"`].join('\n'),
    beforeStart: (planned) => links.connectServers(planned.map(({ peerPort }) => peerPort)),
  });
  defer(stop);
  await Promise.all(nodes.map((node) => node.sees(nodes.length)));
  await Promise.all(nodes.map((node) => node.untilRebuilt()));
  // A group elects its leader for its first logged write.
  const first = await open((nodes[0] as RunningNode).port, defer);
  await first.send('RPUSH', 'first', 'value');
  return {
    name: preset === 'active-active' ? 'Kvorum, active-active' : 'Kvorum',
    findLeader: async () =>
      nodes.indexOf(await until('a leader', () => findLeader(nodes), POLLING)),
    async connect(index) {
      const node = await open((nodes[index] as RunningNode).port, defer);
      return {
        async writePlain(keys, nextValue) {
          await Promise.all(keys.map((key) => node.send('SET', key, nextValue())));
        },
        readLocal: async (key) => (await node.send('GET', key))?.toString(),
        async writeLogged(keys, nextValue) {
          await Promise.all(keys.map((key) => node.send('HSET', key, FIELD, nextValue())));
        },
        readLatest: async (key) => (await node.send('HGET', key, FIELD))?.toString(),
      };
    },
  };
}

/** The first server is the primary, and all other servers are its direct replicas. */
export async function startValkey(
  program: RivalProgram,
  { dataCenters, links, defer }: Setup,
): Promise<DistantSystem> {
  const servers: RivalServer[] = [];
  while (servers.length < dataCenters.length) {
    const server = await RivalServer.create(program, program.syncFlags);
    defer(() => server.remove());
    await server.start();
    servers.push(server);
  }
  const [{ port: primaryPort }, ...replicas] = servers as [RivalServer, ...RivalServer[]];
  const farPort = await links.openFarPort(primaryPort);
  const primaryPortFor = (index: number) => {
    return dataCenters[index] === dataCenters[0] ? primaryPort : farPort;
  };
  for (const [index, { port }] of replicas.entries()) {
    await (await open(port, defer)).send('REPLICAOF', RELAYED_SITE.host, primaryPortFor(index + 1));
  }
  const admin = await open(primaryPort, defer);
  const areInSync = async () => {
    await admin.send('SET', 'first', 'value');
    return (await admin.send('WAIT', replicas.length, 1_000)) === replicas.length;
  };
  await until('the replicas are in sync', areInSync, POLLING);
  return {
    name: program.name,
    findLeader: async () => 0,
    async connect(index) {
      const primary = await open(primaryPortFor(index), defer);
      const local = await open((servers[index] as RivalServer).port, defer);
      // WAIT is part of the same pipeline, so it costs a far client no further round trip.
      const write = async (commands: readonly string[][], replicaCount: number) => {
        const all = [...commands, ['WAIT', replicaCount, 0]];
        const replies = await Promise.all(all.map((words) => primary.sendWords(words)));
        ok(Number(replies.at(-1)) >= replicaCount, 'enough replicas have the write');
      };
      return {
        writePlain(keys, nextValue) {
          const commands = keys.map((key) => ['SET', key, nextValue()]);
          return write(commands, 1);
        },
        readLocal: async (key) => (await local.send('GET', key))?.toString(),
        writeLogged(keys, nextValue) {
          const commands = keys.map((key) => ['HSET', key, FIELD, nextValue()]);
          return write(commands, Math.floor(servers.length / 2));
        },
        readLatest: async (key) => (await primary.send('HGET', key, FIELD))?.toString(),
      };
    },
  };
}

export async function startEtcd({ dataCenters, links, defer }: Setup): Promise<DistantSystem> {
  const etcd = await EtcdSystem.start({
    members: dataCenters.length,
    peerHost: RELAY_HOST,
    beforeStart: (peerPorts) => links.connectServers(peerPorts),
  });
  defer(() => etcd.stop());
  const clients = etcd.ports.map((port) => new EtcdClient(port));
  for (const client of clients) defer(() => client.close());
  const listLeading = () => Promise.all(clients.map((client) => client.isLeader()));
  await clients[(await listLeading()).indexOf(true)]?.moveLeaderTo(clients[0] as EtcdClient);
  return {
    name: etcd.name,
    findLeader: async () => (await listLeading()).indexOf(true),
    async connect(index) {
      const member = clients[index] as EtcdClient;
      const put: DistantClient['writeLogged'] = async (keys, nextValue) => {
        await Promise.all(keys.map((key) => member.set(key, nextValue())));
      };
      return {
        writePlain: put,
        readLocal: (key) => member.get(key, { isSerializable: true }),
        writeLogged: put,
        readLatest: (key) => member.get(key),
      };
    },
  };
}

async function open(port: number, defer: Setup['defer']): Promise<RespConnection> {
  const connection = await RespConnection.open(addressOf(port), { timeoutMs: REPLY_MS_MAX });
  defer(() => connection.close());
  return connection;
}
