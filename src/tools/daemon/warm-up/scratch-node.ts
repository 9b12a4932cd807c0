// A node of the cluster on which a process rehearses, with its Redis server. It runs the code of a
// real node, but has a log, users and counters of its own, and its disk and network are in memory.

import type { Socket } from 'node:net';
import { type Duplex, duplexPair } from 'node:stream';
import type { Network } from '../../../base/host/host.ts';
import { nodeClock } from '../../../base/host/node-clock.ts';
import { nodeJobs } from '../../../base/host/node-jobs.ts';
import { silentLog } from '../../../base/host/node-log.ts';
import { nodeRandom } from '../../../base/host/node-random.ts';
import type { Node } from '../../../cluster/node/node.ts';
import { startNode } from '../../../cluster/node/start-node.ts';
import { PlacedTopology } from '../../../cluster/topology/placed-topology.ts';
import { type RespServer, startRespServer } from '../../../server/resp/resp-server.ts';
import { readNodeConfig } from '../../config/node-config.ts';
import { createAccessControl } from '../node-access.ts';
import { StartingStore } from '../starting-store.ts';
import { MemoryDisk } from './memory-host.ts';

export const SCRATCH_NAMES = ['a', 'b', 'c'];

/** The addresses are only names on the network in memory. */
const MEMBERS = SCRATCH_NAMES.map((name, index) => `${name}=127.0.0.1:${index + 1}`).join();

/** The writes of a rehearsal fit into one memtable, whose unused pages take no memory. */
const STORAGE = { memoryBytes: 64 * 1024 * 1024 };

export class ScratchNode {
  readonly node: Node;
  readonly #server: RespServer;

  static async start(name: string, network: Network): Promise<ScratchNode> {
    const config = await readNodeConfig({ nodeId: name, cluster: MEMBERS }, {});
    const { member, topology } = config;
    const common = { clock: nodeClock(), log: silentLog, random: nodeRandom() };
    const store = new StartingStore(topology, member, () => common.clock.wallMs());
    const { servers } = store;
    const running = () => store.node;
    const access = await createAccessControl(config, {
      ...common,
      servers,
      running,
      link: undefined,
    });
    // A job could not reach the disk from its thread, so all jobs are rejected.
    const jobs = nodeJobs({ directory: undefined, modules: {} });
    await jobs.close();
    const address = member.clientAddress;
    const listen = async () => ({ address, close: async () => undefined });
    const server = await startRespServer({ ...common, address, store, access, listen });
    try {
      const node = await startNode(
        { ...common, network, disk: new MemoryDisk(), jobs, guests: jobs },
        { topology: new PlacedTopology(topology), self: member.id, servers, storage: STORAGE },
      );
      store.node = node;
      return new ScratchNode(node, server);
    } catch (error) {
      await server.close();
      throw error;
    }
  }

  private constructor(node: Node, server: RespServer) {
    this.node = node;
    this.#server = server;
  }

  /** Returns the client's end of a new connection. */
  connect(): Duplex {
    const [near, far] = duplexPair();
    // This is the only other member of a socket that the server calls.
    const socket = Object.assign(far, { setTimeout: () => socket }) as unknown as Socket;
    near.once('close', () => far.destroy());
    this.#server.accept(socket);
    return near;
  }

  async close(): Promise<void> {
    await this.#server.close();
    await this.node.close();
  }
}
