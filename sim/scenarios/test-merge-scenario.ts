// Two data centers that write the same keys of an active-active keyspace on both sides of a cut.

import { deepEqual, ok } from 'node:assert/strict';
import { ACTIVE_ACTIVE } from '../../src/dynamo/protocol/keyspace.ts';
import type { DataCenterOptions } from '../cluster/data-centers.ts';
import { ReplyError, type Value } from '../cluster/redis-client.ts';
import { LossScenario } from './test-loss-scenario.ts';

export const EAST = 'n1';
export const WEST = 'n4';

/** What writeOnBothSides() leaves. */
export const MERGED = {
  'HGETALL cart': ['1', '3', 'bread', 'jam', 'tea', 'x'],
  'SMEMBERS tags': ['east', 'west'],
  'ZRANGE scores 0 -1 WITHSCORES': ['12', 'ada'],
  'GET visits': '3',
  'EXISTS emptied': 0,
  DBSIZE: 4,
};

export class MergeScenario extends LossScenario {
  static override async begin(options: DataCenterOptions = {}): Promise<MergeScenario> {
    const keyspace = { ...ACTIVE_ACTIVE, ...options.keyspace };
    const sim = new MergeScenario(1, { storage: {}, ...options, keyspace });
    await sim.start();
    return sim;
  }

  /** Runs commands whose words are separated by spaces, and returns the last reply. */
  async run(name: string, ...lines: readonly string[]): Promise<Value> {
    let reply: Value = null;
    for (const line of lines) {
      reply = await this.send(name, ...line.split(' '));
      ok(!(reply instanceof ReplyError), `${line}: ${JSON.stringify(reply)}`);
    }
    return reply;
  }

  cut(): Promise<void> {
    return this.cutOff(this.in('west'), 'cut');
  }

  async heal(): Promise<void> {
    await this.bringBack(this.in('west'), 'cut');
    await this.converge();
  }

  /** Leaves the link cut. */
  async writeOnBothSides(): Promise<void> {
    await this.run(EAST, 'HSET cart bread x', 'SADD emptied a b');
    await this.world.runFor(100);
    await this.cut();
    await this.run(EAST, 'HINCRBY cart tea 1', 'SADD tags east', 'ZINCRBY scores 5 ada');
    await this.run(WEST, 'HINCRBY cart tea 2', 'SADD tags west', 'ZINCRBY scores 7 ada');
    await this.run(EAST, 'INCR visits', 'SREM emptied a');
    await this.run(WEST, 'INCRBY visits 2', 'SREM emptied b', 'HSET cart jam 1');
  }

  async expect(name: string, expected: Readonly<Record<string, Value>>): Promise<void> {
    await expectReplies((...words) => this.send(name, ...words), expected);
  }
}

/** Sorts the elements of each reply. */
export async function expectReplies(
  send: (...words: string[]) => Promise<Value>,
  expected: Readonly<Record<string, Value>>,
): Promise<void> {
  for (const [line, wanted] of Object.entries(expected)) {
    const reply = await send(...line.split(' '));
    deepEqual(
      { line, reply: Array.isArray(reply) ? reply.sort() : reply },
      { line, reply: wanted },
    );
  }
}
