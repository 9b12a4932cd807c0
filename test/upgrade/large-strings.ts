// Edits large strings through the nodes of both releases, and compares them with a model.

import { equal, ok } from 'node:assert/strict';
import { LARGE_STRING_BYTES } from '../../src/parts/datatypes/strings/paged-string.ts';
import type { RespConnection } from '../../src/tools/client/resp-connection.ts';
import type { RunningCluster } from '../support/cluster-fixture.ts';

const KEY = 'large-string';

export class LargeString {
  readonly #cluster: RunningCluster;
  readonly #database: number;
  #expected = Buffer.alloc(0);
  #editCount = 0;

  constructor(cluster: RunningCluster, database: number) {
    this.#cluster = cluster;
    this.#database = database;
  }

  /** Sends each kind of edit through each node, and reads the result through all nodes. */
  async edit(): Promise<void> {
    for (const node of this.#cluster.nodes.keys()) {
      const connection = await this.#connect(node);
      const count = ++this.#editCount;
      const at = 997 * count;
      const tail = Buffer.alloc(count === 1 ? 2 * LARGE_STRING_BYTES : 3, 'abc');
      const value = Buffer.concat([this.#expected, tail]);
      equal(await connection.send('APPEND', KEY, tail), value.length);
      equal(await connection.send('SETRANGE', KEY, at, 'xyz'), value.length);
      equal(await connection.send('SETBIT', KEY, 8 * at + 2, 0), 1);
      equal(String(await connection.send('BITFIELD', KEY, 'INCRBY', 'u8', `#${at + 1}`, 1)), '122');
      value.write('Xzz', at);
      this.#expected = value;
      await connection.close();
    }
    await this.check();
  }

  async check(): Promise<void> {
    const expected = this.#expected;
    for (const node of this.#cluster.nodes.keys()) {
      const connection = await this.#connect(node);
      const value = await connection.send('GET', KEY);
      ok(Buffer.isBuffer(value) && value.equals(expected), `GET through n${node + 1}`);
      equal(await connection.send('STRLEN', KEY), expected.length);
      equal(
        String(await connection.send('GETRANGE', KEY, 996, 999)),
        expected.toString('latin1', 996, 1_000),
      );
      await connection.close();
    }
  }

  /** Returns a function that sets the model back to its present state, as a restore does. */
  save(): () => void {
    const saved = this.#expected;
    return () => {
      this.#expected = saved;
    };
  }

  async #connect(node: number): Promise<RespConnection> {
    const connection = await this.#cluster.connect(node);
    await connection.send('SELECT', this.#database);
    return connection;
  }
}
