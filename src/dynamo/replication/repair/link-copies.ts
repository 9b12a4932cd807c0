// Carries the copies of hints and repairs across the link to another data center, in batches and as
// background work. A copy for several members there crosses once, and is relayed.

import { logIfBug } from '../../../base/host/host.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { areLocal, type ClusterView } from '../../protocol/cluster-view.ts';
import type { CatchUpReply, ObjectsRequest } from '../../protocol/messages/catch-up-messages.ts';
import type { Reply } from '../../protocol/messages/messages.ts';
import { callPeer, type PeerResponse, type RelayableCall } from '../../protocol/peers.ts';
import { StoreBatches } from '../quorum/store-batches.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { groupsOf } from './key-ranges.ts';
import { ITEMS_PER_REQUEST, TickBatches } from './tick-batches.ts';

/** A reply has at most this many bytes, unless its first object is larger. */
const REPLY_BYTES_MAX = 256 * 1024;
const READ_CONCURRENCY = 8;

/** Whether the member is in another data center. */
export function isAcrossLink(view: ClusterView, member: MemberIndex): boolean {
  return !areLocal(view, [member]);
}

interface Fetch {
  readonly member: MemberIndex;
  readonly at: KeyAt;
  readonly resolve: (object: Buffer | undefined) => void;
}

export class LinkCopies {
  readonly #context: ReplicationContext;
  readonly #stores: StoreBatches;
  readonly #fetches: TickBatches<Fetch>;
  #meanFetchedBytes = REPLY_BYTES_MAX / ITEMS_PER_REQUEST;

  constructor(context: ReplicationContext) {
    this.#context = context;
    const sendRequest = (members: readonly MemberIndex[], call: RelayableCall) =>
      this.#relay(members, call);
    this.#stores = new StoreBatches(context, { sendRequest });
    this.#fetches = new TickBatches(context.clock, (fetches) => void this.#fetchAll(fetches));
  }

  /** The expected size of the next fetched object. */
  get meanFetchedBytes(): number {
    return Math.round(this.#meanFetchedBytes);
  }

  /**
   * Sends the object to members of one data center. Resolves with their responses, whose contexts
   * may be empty if a member knows nothing beyond the object. Never rejects.
   */
  async send(
    members: readonly MemberIndex[],
    at: KeyAt,
    object: Buffer,
  ): Promise<ReadonlyMap<MemberIndex, PeerResponse>> {
    const request = { ...at, kind: 'store-copy', object } as const;
    const budgetMs = this.#context.requestMs;
    const sorted = members.toSorted((one, other) => one - other);
    const responses = await collectResponses(members, (onResponse) => {
      this.#stores.sendRequest(sorted, { request, budgetMs, onResponse });
    });
    if (!responses.values().every(isRefusedForBatch)) return responses;
    return await collectResponses(members, (onResponse) => {
      this.#relay(sorted, { request, budgetMs, onResponse });
    });
  }

  /** Resolves with the member's copy, or with undefined if it has not provided any. */
  read(member: MemberIndex, at: KeyAt): Promise<Buffer | undefined> {
    return new Promise((resolve) => {
      this.#fetches.add(`${member} ${at.keyspace}`, { member, at, resolve });
    });
  }

  #relay(members: readonly MemberIndex[], call: RelayableCall): void {
    this.#context.peers.requestThrough(members, {
      request: call.request,
      budgetMs: call.budgetMs,
      priority: 'background',
      onResponse: (member, response) => call.onResponse(member, response),
    });
  }

  async #fetchAll(fetches: readonly Fetch[]): Promise<void> {
    const { peers, requestMs } = this.#context;
    let rest = fetches;
    while (rest[0] !== undefined) {
      const keys = rest.map(({ at }) => at);
      const request = { kind: 'read-objects', keyspace: rest[0].at.keyspace, keys } as const;
      const response = await callPeer(peers, rest[0].member, request, requestMs);
      if (response.kind !== 'objects' || response.objects.length === 0) break;
      for (const [index, object] of response.objects.entries()) {
        const deviation = (object?.length ?? 0) - this.#meanFetchedBytes;
        this.#meanFetchedBytes += deviation / ITEMS_PER_REQUEST;
        rest[index]?.resolve(object);
      }
      rest = rest.slice(response.objects.length);
    }
    for (const { resolve } of rest) resolve(undefined);
  }
}

/** A batch is rejected as a whole, but a full disk, for example, still takes its tombstones. */
function isRefusedForBatch(response: PeerResponse): boolean {
  if (response.kind !== 'refused') return false;
  return response.code !== 'OVERLOADED' && response.code !== 'VALUE_TOO_LARGE';
}

function collectResponses(
  members: readonly MemberIndex[],
  send: (onResponse: RelayableCall['onResponse']) => void,
): Promise<Map<MemberIndex, PeerResponse>> {
  const responses = new Map<MemberIndex, PeerResponse>();
  return new Promise((resolve) => {
    send((member, response) => {
      if (responses.set(member, response).size === members.length) resolve(responses);
    });
  });
}

/** Answers a `read-objects` request. `read` answers a `read-object` request. */
export async function readObjects(
  { budget, log }: ReplicationContext,
  { keyspace, keys }: ObjectsRequest,
  read: (at: KeyAt) => Promise<Reply>,
): Promise<CatchUpReply> {
  const objects: (Buffer | undefined)[] = [];
  let bytes = 0;
  for (const group of groupsOf(keys, READ_CONCURRENCY)) {
    await budget.turn('repair');
    const reading = group.map(({ slot, key }) => read({ keyspace, slot, key }));
    for (const result of await Promise.allSettled(reading)) {
      // A key that cannot be read must not stop the repair of the other keys.
      if (result.status === 'rejected') logIfBug(log, 'read of a copy failed', result.reason);
      const reply = result.status === 'fulfilled' ? result.value : undefined;
      const object = reply?.kind === 'object' ? reply.object : undefined;
      bytes += object?.length ?? 0;
      if (bytes > REPLY_BYTES_MAX && objects.length > 0) return { kind: 'objects', objects };
      objects.push(object);
    }
  }
  return { kind: 'objects', objects };
}
