// Reads keys of which this node has no usable copy, without a second coordinator. Each read joins a
// round (read-round.ts), and each primary receives one request for all rounds of a tick.

import { PAGED_COPIES_RELEASE } from '../../../base/release.ts';
import type { MemberIndex } from '../../../protocol/addressing.ts';
import type { ReadExtent } from '../../../protocol/messages/read-items.ts';
import type { PreparedReplies } from '../../../protocol/request.ts';
import type { KeySpan } from '../../../storage/engine.ts';
import { ObjectFetches } from '../../hot-keys/object-fetches.ts';
import { findWantedRanges } from '../../strings/paged-copy.ts';
import type { BatchDependencies } from '../batch-dependencies.ts';
import type { ForwardRoutes } from '../forward-routes.ts';
import type { Rules } from '../replica-sets.ts';
import { ClientRead, type Reader } from './client-read.ts';
import { DirectBatch } from './direct-batch.ts';
import { ReadRound, type RoundDependencies } from './read-round.ts';

export class RemoteReads {
  readonly #dependencies: RoundDependencies;
  /** The latest batch for each keyspace and member. */
  readonly #batches: (DirectBatch | undefined)[][] = [];

  constructor(dependencies: BatchDependencies, routes: ForwardRoutes) {
    const fetches = new ObjectFetches(dependencies);
    const batchFor = this.#batchFor.bind(this);
    this.#dependencies = { ...dependencies, batchFor, fetches, routes, openRounds: new Map() };
  }

  /** Implements FastPathRequests.get(). */
  get(key: KeySpan, replies: PreparedReplies): boolean {
    const { context, meters, openPuts } = this.#dependencies;
    const needsAllBytes = findWantedRanges(replies) === undefined;
    const wanted =
      needsAllBytes && context.view.hasRelease(PAGED_COPIES_RELEASE) ? 'string' : 'object';
    // This node may have coordinated a put of the key before the slot moved.
    const round = openPuts.mayBeOpen(key) ? undefined : this.#roundOf(key, wanted);
    round?.addReader(new ClientRead(meters, replies, round.firstBatch.startMs).begin());
    return round !== undefined;
  }

  /** Reads an encoded object, whose bytes never change. Returns false without R live primaries. */
  readObject(key: KeySpan, reader: Reader<Buffer | undefined>): boolean {
    const round = this.#roundOf(key, 'object');
    round?.addReader(reader);
    return round !== undefined;
  }

  /** No round spans two topologies, because all batches are sent before a change. */
  #roundOf(key: KeySpan, wanted: ReadExtent): ReadRound | undefined {
    const { hotKeys, openRounds, routes, sets } = this.#dependencies;
    const hot = hotKeys.recordRead(key);
    const primaries = routes.choosePrimaries(sets.rulesOf(key.keyspace), key.slot);
    if (primaries === undefined) return undefined;
    const open = hot && openRounds.get(hot);
    if (open?.primaries === primaries) return open;
    const round = new ReadRound(this.#dependencies, key, primaries, wanted, hot);
    if (hot !== undefined) openRounds.set(hot, round);
    return round;
  }

  #batchFor(rules: Rules, member: MemberIndex): DirectBatch {
    const batches = (this.#batches[rules.keyspace.number] ??= []);
    const latest = batches[member];
    if (latest?.hasRoom) return latest;
    const batch = new DirectBatch(this.#dependencies, rules, member);
    batches[member] = batch;
    this.#dependencies.scheduler.forwardLater(rules.window, batch, true);
    return batch;
  }
}
