// Kvorum, and Valkey with three Sentinels, behind one interface: three servers, of which the
// sentinels name one as the master. In a relayed system, servers and sentinels reach the master
// through relays that can be cut, while clients reach it directly.

import { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { SENTINEL_OFFSET } from '../../src/tools/config/sentinel-config.ts';
import { addressOf, type RunningNode, startCluster } from '../../test/support/cluster-fixture.ts';
import { PeerRelay, RELAYED_SITE } from '../../test/support/network/peer-relay.ts';
import { until } from '../../test/support/until.ts';
import { findLeader } from '../parts/failover.ts';
import { type RivalProgram, RivalServer } from '../rival-server.ts';

export const MASTER_NAME = 'mymaster';
export const SENTINEL_QUORUM = 2;
/** After a split vote, the Sentinels wait twice this time. The default is three minutes. */
export const FAILOVER_TIMEOUT_MS = 2_000;
const SERVERS = 3;
const POLLING = { everyMs: 250 };

export interface SentinelSystem {
  readonly sentinelPorts: readonly number[];
  /** Resolves with the port of the master when the system is prepared for its death. */
  untilPrepared(): Promise<number>;
  /** Silently cuts the links between the master and the other servers, in both directions. */
  isolateMaster(): void;
  killMaster(): Promise<void>;
}

export interface Setup {
  /** Collects the steps that stop the system. */
  readonly owner: { after(stop: () => void | Promise<void>): void };
  readonly isRelayed: boolean;
}

export async function startKvorum({ owner, isRelayed }: Setup): Promise<SentinelSystem> {
  const sites = Array(SERVERS).fill(RELAYED_SITE);
  const { nodes, stop } = await startCluster({ nodes: SERVERS, ...(isRelayed && { sites }) });
  owner.after(stop);
  const relays = new Map<RunningNode, PeerRelay>();
  for (const node of isRelayed ? nodes : []) relays.set(node, await PeerRelay.open(owner, node));
  await Promise.all(nodes.map((node) => node.sees(SERVERS)));
  await Promise.all(nodes.map((node) => node.untilRebuilt()));
  const sentinelPorts = nodes.map(({ port }) => port + SENTINEL_OFFSET).toReversed();
  const master = await until('the sentinels name the same master', async () => {
    const named = await Promise.all(sentinelPorts.map(fetchMasterPort));
    return nodes.find(({ port }) => named.every((each) => each === port));
  });
  return {
    sentinelPorts,
    async untilPrepared() {
      // The death of the leader is the worst case. Leadership moves to the node with the clients.
      await until('the master leads', async () => (await findLeader(nodes)) === master, POLLING);
      return master.port;
    },
    isolateMaster() {
      for (const [node, relay] of relays) relay.cut(node === master ? undefined : master);
    },
    killMaster: () => master.kill('SIGKILL'),
  };
}

/** All Sentinels survive the master, as if they had machines of their own. */
export async function startValkey(
  program: RivalProgram,
  { owner, isRelayed, downAfterMs }: Setup & { readonly downAfterMs: number },
): Promise<SentinelSystem> {
  const start = async (server: RivalServer) => {
    owner.after(() => server.remove());
    await server.start();
    return server;
  };
  const master = await start(await RivalServer.create(program, program.syncFlags));
  const relayed = { peerPort: master.port, site: RELAYED_SITE };
  const relay = isRelayed ? await PeerRelay.open(owner, relayed) : undefined;
  const address = `${isRelayed ? RELAYED_SITE.peerHost : RELAYED_SITE.host} ${master.port}`;
  for (let count = 1; count < SERVERS; count++) {
    await start(await RivalServer.create(program, [...program.syncFlags, '--replicaof', address]));
  }
  await until('the replicas are in sync', async () => {
    const info = String(await send(master.port, 'INFO', 'replication'));
    return info.match(/state=online/g)?.length === SERVERS - 1;
  });
  const settings = [
    `sentinel monitor ${MASTER_NAME} ${address} ${SENTINEL_QUORUM}`,
    `sentinel down-after-milliseconds ${MASTER_NAME} ${downAfterMs}`,
    `sentinel failover-timeout ${MASTER_NAME} ${FAILOVER_TIMEOUT_MS}`,
  ];
  const sentinelPorts: number[] = [];
  for (let count = 0; count < SERVERS; count++) {
    sentinelPorts.push((await start(await RivalServer.createSentinel(program, settings))).port);
  }
  return {
    sentinelPorts,
    async untilPrepared() {
      for (const port of sentinelPorts) {
        await until('a Sentinel knows all servers', () => knowsAllServers(port), POLLING);
      }
      return master.port;
    },
    isolateMaster: () => relay?.cut(),
    killMaster: () => master.kill(),
  };
}

async function knowsAllServers(sentinelPort: number): Promise<boolean> {
  const info = String(await send(sentinelPort, 'INFO', 'sentinel'));
  return info.includes('status=ok') && info.includes(`slaves=${SERVERS - 1},sentinels=${SERVERS}`);
}

async function fetchMasterPort(sentinelPort: number): Promise<number | undefined> {
  const reply = await send(sentinelPort, 'SENTINEL', 'GET-MASTER-ADDR-BY-NAME', MASTER_NAME);
  return Array.isArray(reply) ? Number(String(reply[1])) : undefined;
}

async function send(port: number, ...words: readonly string[]) {
  const connection = await RespConnection.open(addressOf(port));
  return await connection.send(...words).finally(() => connection.close());
}
