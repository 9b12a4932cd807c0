// Connects the recorder of histories to real servers.

import { itemsOf, textOf, type Wire, WireClient } from '../../differential/test-wire-client.ts';
import { until } from '../until.ts';
import type { Reply, Words } from './history.ts';
import type { HistoryTarget } from './history-recorder.ts';

export class SocketTarget implements HistoryTarget {
  readonly #ports: readonly number[];
  readonly #database: number;
  readonly #clients = new Map<number, WireClient>();

  /** The connections take the ports in turn. */
  constructor(ports: readonly number[], database = 0) {
    this.#ports = ports;
    this.#database = database;
  }

  async send(connection: number, commands: readonly Words[]): Promise<Reply[]> {
    let client = this.#clients.get(connection);
    if (client === undefined) {
      client = new WireClient(this.#ports[connection % this.#ports.length]!);
      this.#clients.set(connection, client);
      await client.call('SELECT', `${this.#database}`);
    }
    return (await client.send(commands)).map(decodeReply);
  }

  close(): void {
    for (const client of this.#clients.values()) client.close();
  }
}

/** A healthy cluster has its leaders, but a group elects one only for its first command. */
export async function electLeaders(ports: readonly number[], database: number): Promise<void> {
  const target = new SocketTarget(ports, database);
  const writes = Array.from({ length: 50 }, (_, index) => ['SREM', `missing:${index}`, 'x']);
  for (const connection of ports.keys()) {
    await until('each group has a leader', async () => {
      return (await target.send(connection, writes)).every((reply) => reply === 0);
    });
  }
  target.close();
}

function decodeReply(wire: Wire): Reply {
  if (typeof wire !== 'string') return itemsOf(wire).map(decodeReply);
  if (wire.startsWith('null')) return null;
  if (wire.startsWith(':')) return Number(textOf(wire));
  return wire.startsWith('-') ? wire : textOf(wire);
}
