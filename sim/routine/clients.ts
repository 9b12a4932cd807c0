// The connections of an application behind a load balancer, which sends each request to any ready
// node. An error reply, a missing reply and a closed connection are findings. The one exception is
// a connection to a node that is stopping or has left the cluster, which may close at any moment.

import type { DaemonCluster } from '../cluster/daemon-cluster.ts';
import {
  CONNECTION_LOST,
  NOT_SENT,
  type RedisClient,
  ReplyError,
  type Value,
  type Word,
} from '../cluster/redis-client.ts';
import type { SimRandom } from '../world/sim-random.ts';
import type { Findings } from './findings.ts';

export type Command = readonly Word[];

/** Ends a round whose request has failed, so that nobody knows whether it has taken effect. */
export class UnknownOutcome extends Error {}

const RETRY_MS = 100;

export class Clients {
  readonly #cluster: DaemonCluster;
  readonly #findings: Findings;
  readonly #random: SimRandom;
  /** The nodes from the beginning of their stop until they are ready again. */
  readonly #withdrawn = new Set<string>();
  readonly #idle = new Map<string, RedisClient[]>();
  readonly #unanswered = new Set<{ readonly text: string; readonly sentMs: number }>();

  constructor(cluster: DaemonCluster, findings: Findings) {
    this.#cluster = cluster;
    this.#findings = findings;
    this.#random = cluster.world.random.fork('load balancer');
  }

  /** The nodes that receive new requests. */
  get nodes(): string[] {
    return this.#cluster.names.filter((name) => !this.#withdrawn.has(name));
  }

  withdraw(name: string): void {
    this.#withdrawn.add(name);
    this.#idle.delete(name);
  }

  admit(name: string): void {
    this.#withdrawn.delete(name);
  }

  isWithdrawn(name: string): boolean {
    return this.#withdrawn.has(name);
  }

  /** Opens a connection that the node must not close. */
  connect(name: string, purpose: string, onClose?: () => void): RedisClient {
    const client = this.#cluster.connect(name);
    client.onClose = () => {
      const stays = !this.isWithdrawn(name) && !this.#cluster.node(name)?.servers.hasLeft;
      if (stays) this.#findings.add('closed connection', `${purpose} on ${name}`);
      onClose?.();
    };
    return client;
  }

  async send(...command: Command): Promise<Value> {
    return (await this.pipeline([command]))[0] as Value;
  }

  /** Sends the commands over a connection of the pool. Rejects with UnknownOutcome. */
  async pipeline(commands: readonly Command[]): Promise<Value[]> {
    const name = await this.#pickNode();
    const idle = this.#idle.get(name) ?? [];
    this.#idle.set(name, idle);
    const client = idle.pop() ?? this.connect(name, 'a pooled connection');
    const replies = await this.sendOn(client, commands);
    idle.push(client);
    return replies;
  }

  /** Rejects with UnknownOutcome. */
  async sendOn(client: RedisClient, commands: readonly Command[]): Promise<Value[]> {
    const describe = (index: number) =>
      `${commands[index]?.slice(0, 4).join(' ').slice(0, 60)} on ${client.node}`;
    const replies = await this.#await(client.sendTogether(commands), describe(0));
    const errors = replies.map((reply) =>
      [reply].flat().find((each) => each instanceof ReplyError),
    );
    const index = errors.findIndex((error) => error !== undefined);
    const error = errors[index];
    if (error === undefined) return replies;
    if (error !== CONNECTION_LOST && error !== NOT_SENT && !this.isWithdrawn(client.node)) {
      this.#findings.add('error reply', `${describe(index)}: ${error.text}`);
    }
    throw new UnknownOutcome();
  }

  /** Sends the commands and closes the sending side, as `nc -N` does. Rejects like sendOn(). */
  async sendAndHalfClose(commands: readonly Command[]): Promise<Value[]> {
    const client = this.#cluster.connect(await this.#pickNode());
    const replies = this.sendOn(client, commands);
    client.endInput();
    return await replies.catch((error) => {
      if (client.isClosed && !this.isWithdrawn(client.node)) {
        this.#findings.add('closed connection', `a half-closed pipeline on ${client.node}`);
      }
      throw error;
    });
  }

  /** Sends the commands behind CLIENT REPLY OFF, and closes. Rejects with UnknownOutcome. */
  async sendWithoutReplies(commands: readonly Command[]): Promise<void> {
    const client = this.#cluster.connect(await this.#pickNode());
    // The node sees no difference to a full close, but the promise tells when it has closed too.
    const closed = client.sendTogether([['CLIENT', 'REPLY', 'OFF'], ...commands]);
    client.endInput();
    await this.#await(closed, `writes without replies on ${client.node}`);
    if (this.isWithdrawn(client.node)) throw new UnknownOutcome();
  }

  reportUnanswered(): void {
    for (const { sentMs, text } of this.#unanswered) this.#findings.add('no reply', text, sentMs);
  }

  async #await(replies: Promise<Value[]>, text: string): Promise<Value[]> {
    const request = { text, sentMs: this.#cluster.world.nowMs };
    this.#unanswered.add(request);
    return await replies.finally(() => this.#unanswered.delete(request));
  }

  async #pickNode(): Promise<string> {
    while (this.nodes.length === 0) await this.#cluster.world.sleep(RETRY_MS);
    return this.#random.pick(this.nodes);
  }
}
