// A plain GET in the model. It tries the copy of a lease's holder, a confirmed copy, a quorum read,
// and then the leader.

import { EMPTY_OBJECT, subsumes } from '../../../src/dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../src/dynamo/causality/stored-object.ts';
import { judgeObject } from '../../../src/dynamo/objects/expiry-rules.ts';
import { type Cluster, send, type Task, waitForMarks, waitUntil } from './cluster.ts';
import { type ModelNode, merge, readValue } from './node.ts';

interface Found {
  readonly object: StoredObject;
  readonly hasExpiryMark: boolean;
}

interface Response extends Found {
  readonly replica: ModelNode;
  readonly vouches: boolean;
}

type Method = 'confirmation' | 'version';

export class ModelRead {
  readonly #cluster: Cluster;
  readonly #node: ModelNode;

  constructor(cluster: Cluster, node: ModelNode) {
    this.#cluster = cluster;
    this.#node = node;
  }

  *run(triesConfirmation: boolean): Task<number | null | 'ask-leader'> {
    const { copy, leases, nowMs: askedMs } = this.#node;
    if (triesConfirmation && leases.mayAnswerAlone()) {
      leases.localReadCount += 1;
      return readValue(copy, askedMs);
    }
    const found = yield* triesConfirmation ? this.#confirm() : this.readQuorum();
    if (found === undefined) return yield* this.run(false);
    const { hasExpiryMark, object } = found;
    const answeredMs = this.#node.nowMs;
    const verdict = judgeObject(object, { askedMs, answeredMs, hasExpiryMark });
    if (verdict === 'read-again') return yield* this.run(false);
    if (verdict === 'ask-leader') return verdict;
    return readValue(object, answeredMs);
  }

  *#confirm(): Task<Found | undefined> {
    const [one, other] = yield* this.#collect('confirmation');
    const isEqual = subsumes(one.object, other.object) && subsumes(other.object, one.object);
    if (!isEqual || !one.vouches || !other.vouches) return undefined;
    return { object: one.object, hasExpiryMark: false };
  }

  *readQuorum(): Task<Found> {
    const node = this.#node;
    const responses = yield* this.#collect('version');
    let object = responses.find(({ replica }) => replica === node)?.object ?? EMPTY_OBJECT;
    for (const { object: version, replica } of responses) {
      if (subsumes(object, version)) continue;
      yield* send([node, replica], 'a fetch');
      object = merge(object, yield* this.#cluster.takeCopy(replica));
      yield* send([replica, node], 'the object');
    }
    for (const { object: version, replica } of responses) {
      if (!subsumes(version, object)) this.#cluster.run(this.#repair(replica, object));
    }
    return { object, hasExpiryMark: responses.some(({ hasExpiryMark }) => hasExpiryMark) };
  }

  /** Asks all replicas, and returns the first two responses. */
  *#collect(method: Method): Task<[Response, Response]> {
    const responses: Response[] = [];
    for (const replica of this.#cluster.replicas) {
      this.#cluster.run(this.#ask(replica, method, responses));
    }
    yield* waitUntil(this.#node, `has two ${method}s`, () => responses.length >= 2);
    return [responses[0]!, responses[1]!];
  }

  *#ask(replica: ModelNode, method: Method, responses: Response[]): Task {
    yield* send([this.#node, replica], `a request for a ${method}`);
    if (method === 'version') yield* waitForMarks(replica);
    const { hasExpiryMark, mayVouch: vouches } = replica;
    const takesValue = method === 'version' && replica === this.#node;
    const object = takesValue ? yield* this.#cluster.takeCopy(replica) : replica.copy;
    yield* send([replica, this.#node], `a ${method}`);
    responses.push({ hasExpiryMark, object, replica, vouches });
  }

  *#repair(replica: ModelNode, object: StoredObject): Task {
    yield* send([this.#node, replica], 'a repair', 'write');
    replica.store(object, this.#node.index);
  }
}
