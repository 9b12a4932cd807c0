// A simulated cluster in which every node runs the real Redis server, also after a restart or a
// join. Clients speak RESP to it over simulated sockets.
//
//   const cluster = await RedisCluster.started(new SimWorld(7), 3);
//   const client = cluster.connect('n1');
//   await cluster.world.settle(client.send('SET', 'k', 'v'));      'OK'
//
// A script that exceeds its budget moves to a real thread, which virtual time does not control. So
// scripts must be short here, and declare their keys.

import type { Socket } from 'node:net';
import { type Host, sleep } from '../../src/base/host/host.ts';
import type { Address } from '../../src/base/ids.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import type { NodeOptions } from '../../src/cluster/node/node-options.ts';
import { encodePayload } from '../../src/dynamo/protocol/payload.ts';
import { AccessControl } from '../../src/redis/auth/access-control.ts';
import { Passwords } from '../../src/redis/auth/passwords.ts';
import { CATALOG } from '../../src/server/resp/command-table.ts';
import type { Listening } from '../../src/server/resp/connection/tcp-listener.ts';
import {
  type RespServer,
  type RespServerOptions,
  startRespServer,
} from '../../src/server/resp/resp-server.ts';
import { fixedSettings } from '../../test/support/server/fixed-settings.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { type ClusterOptions, SimCluster } from './cluster.ts';
import { RedisClient } from './redis-client.ts';
import { SimSocket } from './sim-socket.ts';

export interface RedisClusterOptions extends Omit<ClusterOptions, 'onStart' | 'onUsers'> {
  /** The configuration of every Redis server. */
  readonly server?: Pick<
    RespServerOptions,
    | 'commands'
    | 'limits'
    | 'redirect'
    | 'redisMode'
    | 'notifyKeyspaceEvents'
    | 'sentinel'
    | 'machine'
  >;
  /**
   * Returns how long a leader takes to run a transaction, half before and half after its commands.
   * Computation takes no virtual time, so no transaction is large without this.
   */
  readonly runMsOf?: (transaction: Buffer) => number;
}

/** The Redis server of one node, from its start to its stop or crash. */
interface RunningServer {
  readonly server: RespServer;
  readonly listener: SimListener;
  readonly host: Host;
}

const REDIS_PORT = 7_000;
const FIRST_CLIENT_PORT = 50_000;
const CLIENT_PORTS = 65_536 - FIRST_CLIENT_PORT;

export class RedisCluster extends SimCluster {
  readonly world: SimWorld;
  /** Called for each new connection. */
  onConnect: ((client: RedisClient) => void) | undefined;
  readonly #options: RedisClusterOptions;
  readonly #random: SimRandom;
  readonly #servers = new Map<string, RunningServer>();
  #connectionCount = 0;

  constructor(world: SimWorld, size: number, options: RedisClusterOptions = {}) {
    super(world, size, {
      ...options,
      onUsers: (users, name) => this.server(name)?.info.access.follow(users),
      onEnd: (node, name) => {
        this.#servers.get(name)?.listener.resetAll();
        this.#servers.delete(name);
        options.onEnd?.(node, name);
      },
    });
    this.world = world;
    this.#options = options;
    this.#random = world.random.fork('sockets');
  }

  /** Starts all nodes, and runs the world until they serve. Call it outside of settle(). */
  static async started(
    world: SimWorld,
    size: number,
    options: RedisClusterOptions = {},
  ): Promise<RedisCluster> {
    const cluster = new RedisCluster(world, size, options);
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runUntil(() => cluster.running().every((node) => node.served().writes === 'all'));
    await world.runUntil(() => cluster.isRebuilt());
    return cluster;
  }

  /** Opens a connection. If the node is down, the returned client is already closed. */
  connect(name: string, port = REDIS_PORT): RedisClient {
    const connection = new RedisClient(this.world, name, (client) => {
      const running = this.#servers.get(name);
      if (running === undefined || !running.listener.isOpen) return undefined;
      const { clock } = running.host;
      const clientPort = FIRST_CLIENT_PORT + (this.#connectionCount++ % CLIENT_PORTS);
      const ends = { node: name, port, clientPort, client };
      const socket = new SimSocket({ world: this.world, random: this.#random, clock, ...ends });
      running.listener.add(socket);
      return socket;
    });
    this.onConnect?.(connection);
    return connection;
  }

  /** Returns the Redis server of a node, or undefined while the node is down. */
  server(name: string): RespServer | undefined {
    return this.#servers.get(name)?.server;
  }

  /** Closes the server before the node, as a real process does during a graceful shutdown. */
  override async stop(name: string, node?: Node): Promise<boolean> {
    await this.server(name)?.close();
    return await super.stop(name, node);
  }

  protected override async openNode(name: string, host: Host, options: NodeOptions): Promise<Node> {
    const node = await super.openNode(name, host, options);
    const { runMsOf } = this.#options;
    if (runMsOf !== undefined) slowDownRunner(node, host, runMsOf);
    const server = await this.startServer(name, host, { store: node });
    server.info.access.follow(node.topology.users ?? []);
    return node;
  }

  protected async startServer(
    name: string,
    host: Host,
    options: Pick<RespServerOptions, 'store' | 'isReady'>,
  ): Promise<RespServer> {
    const { clock, random, log } = host;
    const access = new AccessControl({
      ...{ catalog: CATALOG, passwords: new Passwords(), ...fixedSettings([]), clock, log },
      changeUsers: (change) => (this.node(name) as Node).members.changeUsers(change),
    });
    const listener = new SimListener(`${name}:${REDIS_PORT}` as Address, host);
    const server = await startRespServer({
      ...{ address: listener.address, access, clock, random, log },
      ...this.#options.server,
      ...options,
      listen: async (_, accept) => listener.open(accept),
    });
    this.#servers.set(name, { server, listener, host });
    return server;
  }
}

function slowDownRunner(
  { transactions }: Node,
  { clock }: Host,
  runMsOf: (bytes: Buffer) => number,
) {
  const setRunner = transactions.setRunner.bind(transactions);
  transactions.setRunner = (runner) => {
    setRunner((transaction, execution) => {
      const halfMs = runMsOf(encodePayload(transaction)) / 2;
      if (halfMs === 0) return runner(transaction, execution);
      return sleep(clock, halfMs).then(async () => {
        const result = await runner(transaction, execution);
        await sleep(clock, halfMs);
        return result;
      });
    });
  };
}

class SimListener implements Listening {
  readonly address: Address;
  readonly #host: Host;
  readonly #sockets = new Set<SimSocket>();
  #accept: ((socket: Socket) => void) | undefined;
  #onLastClosed: (() => void) | undefined;

  constructor(address: Address, host: Host) {
    this.address = address;
    this.#host = host;
  }

  get isOpen(): boolean {
    return this.#accept !== undefined;
  }

  open(accept: (socket: Socket) => void): this {
    this.#accept = accept;
    return this;
  }

  /**
   * Queues a connection. As with a kernel's listen backlog, the connection exists before the node,
   * which may be paused, accepts it.
   */
  add(socket: SimSocket): void {
    this.#sockets.add(socket);
    socket.once('close', () => {
      this.#sockets.delete(socket);
      if (this.#sockets.size === 0) this.#onLastClosed?.();
    });
    this.#host.clock.after(0, () => {
      // SimSocket has the members of net.Socket that the server uses.
      if (this.#accept !== undefined) this.#accept(socket as unknown as Socket);
      else socket.destroy();
    });
  }

  close(): Promise<void> {
    this.#accept = undefined;
    return new Promise((resolve) => {
      if (this.#sockets.size === 0) resolve();
      else this.#onLastClosed = resolve;
    });
  }

  resetAll(): void {
    for (const socket of this.#sockets) socket.reset();
  }
}
