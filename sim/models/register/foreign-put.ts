// A put whose coordinator is none of the three replicas, and so knows nothing of their lease: a
// fallback, or a new primary during a migration. It reads a quorum, and then writes to all three.

import { EMPTY_OBJECT, latestOf } from '../../../src/dynamo/causality/siblings.ts';
import { nextObject, replacement } from '../../../src/dynamo/objects/next-object.ts';
import { DEFAULT_KEYSPACE } from '../../../src/dynamo/protocol/keyspace.ts';
import type { KeyCommand } from '../../../test/support/key-races/key-history.ts';
import {
  type Cluster,
  send,
  type Task,
  waitForGrantEnd,
  waitForMarks,
  waitUntil,
} from './cluster.ts';
import type { ModelNode, Put } from './node.ts';
import { ModelRead } from './read.ts';

export class ForeignPut implements Put {
  object = EMPTY_OBJECT;
  /** A reader may see it while only one replica has it, like a put that has timed out. */
  readonly state = 'abandoned';
  readonly #cluster: Cluster;
  readonly #node: ModelNode;
  #copyCount = 0;

  constructor(cluster: Cluster, node: ModelNode) {
    this.#cluster = cluster;
    this.#node = node;
  }

  *run({ value }: KeyCommand): Task<'OK'> {
    const cluster = this.#cluster;
    const node = this.#node;
    const { object: found } = yield* new ModelRead(cluster, node).readQuorum();
    const write = replacement(found, { value: Buffer.from(`${value}`), expiresAt: 0 });
    this.object = nextObject(DEFAULT_KEYSPACE, found, write, {
      author: node,
      afterTime: latestOf(found)?.time ?? 0,
      order: 'blind',
      mayCount: true,
      purgedTime: 0,
      nowMs: node.nowMs,
    }).object;
    cluster.abandonedPuts.push(this);
    for (const replica of cluster.replicas) cluster.run(this.#store(replica));
    yield* waitUntil(node, 'counts two copies', () => this.#copyCount >= 2);
    return 'OK';
  }

  *#store(replica: ModelNode): Task {
    yield* send([this.#node, replica], 'a foreign put', 'write');
    yield* waitForMarks(replica);
    replica.store(this.object, this.#node.index);
    if (replica.leases.isWithholding) yield* waitForGrantEnd(replica);
    yield* send([replica, this.#node], 'an acknowledgement');
    this.#copyCount += 1;
  }
}
