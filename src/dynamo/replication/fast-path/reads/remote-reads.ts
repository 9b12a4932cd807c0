// Reads keys of which this node has no usable copy, without a second coordinator. Each GET joins a
// remote read (remote-read.ts), and each primary receives one request for all reads of a tick.

import type { KeySpan } from '../../../../parts/storage/engine.ts';
import type { MemberIndex } from '../../../protocol/addressing.ts';
import type { ReadExtent } from '../../../protocol/messages/read-items.ts';
import type { PreparedReplies } from '../../../protocol/request.ts';
import { ObjectFetches } from '../../hot-keys/object-fetches.ts';
import { findWantedRanges } from '../../strings/paged-copy.ts';
import type { BatchDependencies } from '../batch-dependencies.ts';
import type { ForwardRoutes } from '../forward-routes.ts';
import type { Rules } from '../replica-sets.ts';
import { ClientRead, type Reader } from './client-read.ts';
import { RemoteBatch } from './remote-batch.ts';
import { RemoteRead, type RemoteReadDependencies } from './remote-read.ts';

export class RemoteReads {
  readonly #dependencies: RemoteReadDependencies;
  /** The latest batch for each keyspace and member. */
  readonly #batches: (RemoteBatch | undefined)[][] = [];

  constructor(dependencies: BatchDependencies, routes: ForwardRoutes) {
    const fetches = new ObjectFetches(dependencies);
    const batchFor = this.#batchFor.bind(this);
    this.#dependencies = { ...dependencies, batchFor, fetches, routes, openReads: new Map() };
  }

  /** Implements FastPathRequests.get(). */
  get(key: KeySpan, replies: PreparedReplies): boolean {
    const { meters, openPuts } = this.#dependencies;
    const wanted = findWantedRanges(replies) === undefined ? 'string' : 'object';
    // This node may have coordinated a put of the key before the slot moved.
    const read = openPuts.mayBeOpen(key) ? undefined : this.#findOrBeginRead(key, wanted, 'r');
    read?.addReader(new ClientRead(meters, replies, read.firstBatch.startMs).begin());
    return read !== undefined;
  }

  /** Reads a head or a page, whose bytes never change. Returns false if too few primaries live. */
  readObject(key: KeySpan, reader: Reader<Buffer | undefined>): boolean {
    const read = this.#findOrBeginRead(key, 'object', 'collectionR');
    read?.addReader(reader);
    return read !== undefined;
  }

  /** No remote read spans two topologies, because all batches are sent before a change. */
  #findOrBeginRead(
    key: KeySpan,
    wanted: ReadExtent,
    level: 'r' | 'collectionR',
  ): RemoteRead | undefined {
    const { hotKeys, openReads, routes, sets } = this.#dependencies;
    const hot = hotKeys.recordRead(key);
    const rules = sets.rulesOf(key.keyspace);
    const primaries = routes.choosePrimaries(rules, key.slot, rules[level]);
    if (primaries === undefined) return undefined;
    const open = hot && openReads.get(hot);
    if (open?.primaries === primaries) return open;
    const read = new RemoteRead(this.#dependencies, key, primaries, wanted, hot);
    if (hot !== undefined) openReads.set(hot, read);
    return read;
  }

  #batchFor(rules: Rules, member: MemberIndex): RemoteBatch {
    const batches = (this.#batches[rules.keyspace.number] ??= []);
    const latest = batches[member];
    if (latest?.hasRoom) return latest;
    const batch = new RemoteBatch(this.#dependencies, rules, member);
    batches[member] = batch;
    this.#dependencies.scheduler.forwardLater(rules.window, batch, true);
    return batch;
  }
}
