// A plain SET in the model, from its first attempt to its outcome.

import { ok } from 'node:assert/strict';
import type { HybridTime } from '../../../src/dynamo/causality/hybrid-clock.ts';
import { EMPTY_OBJECT } from '../../../src/dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../src/dynamo/causality/stored-object.ts';
import { nextObject, replacement } from '../../../src/dynamo/objects/next-object.ts';
import { DEFAULT_KEYSPACE } from '../../../src/dynamo/protocol/keyspace.ts';
import { fromAny } from '../../../src/dynamo/protocol/quorum-requirement.ts';
import {
  ACCEPTED,
  combineVerdicts,
  isSettledByOnePeer,
  judgePut,
  type Verdict,
} from '../../../src/dynamo/replication/register/put-rules.ts';
import type { KeyCommand } from '../../../test/support/key-races/key-history.ts';
import { type Cluster, send, type Task, waitForMarks, waitUntil } from './cluster.ts';
import type { ModelNode, Put } from './node.ts';

interface Attempt {
  readonly name: string;
  /** The verdicts that have reached the coordinator. */
  readonly verdicts: Verdict[];
  /** Whether a peer has accepted the attempt, which the coordinator may never learn. */
  isAcceptedAnywhere: boolean;
  readonly outrankingPeers: ModelNode[];
  isOverdue: boolean;
  /** The peers whose verdicts have arrived. */
  readonly responders: ModelNode[];
  /** Whether the holder has the attempt, or the grant under which it was sent has ended. */
  hasPassedHolder: () => boolean;
}

interface Delivery {
  readonly object: StoredObject;
  readonly isFirst: boolean;
}

export class ModelPut implements Put {
  object = EMPTY_OBJECT;
  state: Put['state'] = 'tentative';
  readonly attempts: Attempt[] = [];
  readonly #cluster: Cluster;
  readonly #node: ModelNode;
  readonly #content: { readonly value: Buffer; readonly expiresAt: number };

  constructor(cluster: Cluster, node: ModelNode, { ttlMs, value }: KeyCommand) {
    this.#cluster = cluster;
    this.#node = node;
    const expiresAt = ttlMs === undefined ? 0 : node.nowMs + ttlMs;
    this.#content = { value: Buffer.from(`${value}`), expiresAt };
  }

  /** Whether the put was repeated because the verdict of an accepting peer was lost or overdue. */
  get hasMissedAcceptance(): boolean {
    const [first, second] = this.attempts;
    return second !== undefined && first!.isOverdue && first!.isAcceptedAnywhere;
  }

  get outrankingPeers(): readonly ModelNode[] {
    return this.attempts.at(-1)?.outrankingPeers ?? [];
  }

  /** Returns undefined if the outcome is unknown. */
  *run(): Task<'OK' | undefined> {
    yield* waitForMarks(this.#node);
    let attempt = yield* this.#attempt('the put', 0);
    yield* waitUntil(this.#node, 'decides', () => this.#decide(attempt) !== 'wait');
    if (this.#decide(attempt) !== 'settled') {
      const above = attempt.verdicts.reduce(combineVerdicts);
      ok(above !== undefined, 'no verdict: only the counters of early releases lack an origin');
      attempt = yield* this.#attempt('the repetition', above);
    }
    if (attempt.verdicts.length === 0) {
      this.#cluster.abandon(this);
      return undefined;
    }
    this.state = 'settled';
    return 'OK';
  }

  #decide({ isOverdue, verdicts }: Attempt) {
    return this.#cluster.rules.decidePut({
      isSettledByOnePeer: isSettledByOnePeer(DEFAULT_KEYSPACE, fromAny(2)),
      isAccepted: verdicts.includes(ACCEPTED),
      awaitsVerdict: verdicts.length < 2 && !isOverdue,
      verdict: verdicts.reduce(combineVerdicts, ACCEPTED),
    });
  }

  /** Writes the value with a time after `above`, and waits for the first reply or a timeout. */
  *#attempt(name: string, above: HybridTime): Task<Attempt> {
    const node = this.#node;
    this.object = nextObject(DEFAULT_KEYSPACE, node.copy, replacement(node.copy, this.#content), {
      author: node,
      afterTime: above,
      order: 'blind',
      mayCount: true,
      purgedTime: 0,
      nowMs: node.nowMs,
    }).object;
    node.copy = this.object;
    node.lastPut = this;
    node.puts.add(this);
    const attempt: Attempt = {
      name,
      verdicts: [],
      isAcceptedAnywhere: false,
      outrankingPeers: [],
      isOverdue: false,
      responders: [],
      hasPassedHolder: () => true,
    };
    this.attempts.push(attempt);
    this.#sendToPeers(attempt);
    this.#cluster.run(this.#timeOut(attempt));
    yield* waitUntil(node, `counts the copies of ${name}`, () => {
      return attempt.verdicts.length > 0 || attempt.isOverdue;
    });
    if (this.#cluster.rules.putOutlastsGrant)
      yield* waitUntil(node, 'may end its put', attempt.hasPassedHolder);
    return attempt;
  }

  #sendToPeers(attempt: Attempt): void {
    const cluster = this.#cluster;
    const { object } = this;
    const { holder } = this.#node.leases;
    const peers = cluster.peersOf(this.#node);
    const indexes = peers.map(({ index }) => index);
    const first = cluster.rules.chooseFirstReceivers(indexes, holder?.index);
    const hasEnded = this.#node.leases.watchGrant();
    attempt.hasPassedHolder = () => hasEnded() || attempt.responders.includes(holder!);
    for (const peer of peers)
      cluster.run(this.#store(attempt, peer, { isFirst: first.includes(peer.index), object }));
  }

  *#store(attempt: Attempt, peer: ModelNode, { isFirst, object }: Delivery): Task {
    if (!isFirst) yield* waitUntil(this.#node, 'has passed the holder', attempt.hasPassedHolder);
    yield* send([this.#node, peer], attempt.name, 'write');
    yield* waitForMarks(peer);
    peer.store(object, this.#node.index);
    const verdict = judgePut(object, peer.copy);
    if (verdict === ACCEPTED) attempt.isAcceptedAnywhere = true;
    else attempt.outrankingPeers.push(peer);
    yield* send([peer, this.#node], `a verdict on ${attempt.name}`, 'verdict');
    attempt.verdicts.push(verdict);
    attempt.responders.push(peer);
  }

  *#timeOut(attempt: Attempt): Task {
    const isReady = () => {
      const isCurrent = this.state === 'tentative' && this.attempts.at(-1) === attempt;
      return isCurrent && !attempt.verdicts.includes(ACCEPTED);
    };
    yield { kind: 'timeout', text: `${attempt.name} times out`, node: this.#node, isReady };
    attempt.isOverdue = true;
    const { leases } = this.#node;
    if (this.#cluster.rules.releasesAfterFailedPut) leases.release();
    if (!attempt.hasPassedHolder()) leases.revoke();
  }
}
