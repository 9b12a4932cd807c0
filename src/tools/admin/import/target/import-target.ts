// The target of an import, a Kvorum cluster or a Redis server, with clients for each of its
// keyspaces.

import { badOption, hasCode } from '../../../../base/errors.ts';
import { Cluster, type ClusterOptions, type ClusterRequest } from '../../../client/cluster.ts';
import { isUnknownCommand } from '../../../client/failure.ts';
import type { RespValue } from '../../../client/reply-parser.ts';
import { type ListedKeyspace, listKeyspaces } from '../../listed-keyspaces.ts';

export type TargetOptions = Omit<ClusterOptions, 'keyspace'>;

/** Number of clients per keyspace. Each client has a connection to every node. */
const CLIENTS_PER_KEYSPACE = 3;
/** The replies of Redis to the SELECT of a name, or of a database that it does not have. */
const REDIS_SELECT_ERROR = /^value is not an integer|DB index|^SELECT is not allowed/;

export class ImportTarget {
  readonly #options: TargetOptions;
  readonly #clients = new Map<string, Cluster[]>();
  #next = 0;

  constructor(options: TargetOptions) {
    this.#options = options;
  }

  /**
   * Opens the clients of a keyspace. Rejects with NO_SUCH_KEYSPACE, UNREACHABLE or NO_ANSWER, or
   * with BAD_OPTION if a Redis server has no such database.
   */
  async open(keyspace: string): Promise<void> {
    if (this.#clients.has(keyspace)) return;
    const clients = Array.from(
      { length: CLIENTS_PER_KEYSPACE },
      () => new Cluster({ ...this.#options, keyspace }),
    );
    try {
      for (const client of clients) await client.open();
    } catch (error) {
      await Promise.all(clients.map((client) => client.close()));
      if (!hasCode(error, 'BAD_OPTION') || !REDIS_SELECT_ERROR.test(error.message)) throw error;
      const fix =
        'Nothing was written. Import one keyspace at a time, and end --url with the number of ' +
        'its database: redis://HOST:PORT/0';
      throw badOption(`the target is a Redis server, which has no database "${keyspace}"`, fix);
    }
    this.#clients.set(keyspace, clients);
  }

  /** Sends a command to a keyspace, which must be open. Rejects with the target's error reply. */
  send(keyspace: string, request: ClusterRequest): Promise<RespValue> {
    const clients = this.#clients.get(keyspace) as readonly Cluster[];
    this.#next = (this.#next + 1) % CLIENTS_PER_KEYSPACE;
    return (clients[this.#next] as Cluster).send(request);
  }

  /** Sends a command that is not specific to a keyspace. At least one keyspace must be open. */
  sendToAny(request: Omit<ClusterRequest, 'key'>): Promise<RespValue> {
    return this.send(this.#anyKeyspace(), { ...request, key: undefined });
  }

  /**
   * Lists the target's keyspaces. Returns undefined if the target is a Redis server, or the user
   * may not list keyspaces.
   */
  async listKeyspaces(): Promise<readonly ListedKeyspace[] | undefined> {
    try {
      return await listKeyspaces({ ...this.#options, keyspace: this.#anyKeyspace() });
    } catch (error) {
      if (isUnknownCommand(error) || hasCode(error, 'NOT_PERMITTED')) return undefined;
      throw error;
    }
  }

  /** The list needs the counts of all nodes, which an import does not. */
  async listIfCountable(): Promise<readonly ListedKeyspace[] | undefined> {
    try {
      return await this.listKeyspaces();
    } catch (error) {
      if (hasCode(error, 'NO_ANSWER')) return undefined;
      throw error;
    }
  }

  /** Whether the target lacks the commands of Kvorum. No keyspace needs to be open. */
  async isRedis(): Promise<boolean> {
    try {
      await listKeyspaces({ ...this.#options, keyspace: '0' });
      return false;
    } catch (error) {
      if (isUnknownCommand(error)) return true;
      if (hasCode(error, 'NOT_PERMITTED')) return false;
      throw error;
    }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#clients.values()].flat().map((client) => client.close()));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #anyKeyspace(): string {
    return this.#clients.keys().next().value as string;
  }
}
