// The cursors of SCAN for positions within a slot. Such a position is a key, which does not fit
// into a number. So the node issues a new number, and saves the position in its own memory and on
// the primaries of the slot. Any node can continue the scan while one of these nodes has it.
//
// If no node has the position, the scan begins the slot again: it repeats keys, as SCAN may, but
// misses none. So the number contains the slot (cursor-numbers.ts).
//
// Ordering a slot by a hash of the key would need no state, but each reply would read the whole
// slot.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type {
  CursorReply,
  CursorRequest,
} from '../../../dynamo/protocol/messages/listing-messages.ts';
import { callPeer } from '../../../dynamo/protocol/peers.ts';
import type { KeyPosition } from '../../../dynamo/protocol/request.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { CURSOR_FORMAT, decodeCursor, encodeCursor } from './cursor-numbers.ts';
import { isBefore, startOfSlot } from './key-positions.ts';

/** Multiples of this ratio spread evenly, so that the runs of a node begin far from each other. */
const GOLDEN_RATIO = (1 + Math.sqrt(5)) / 2;

/** Room for about 20,000 scans in progress, and for 5,000 cursors that clients may send again. */
const UNUSED_BYTES_MAX = 4 * 1024 * 1024;
const USED_BYTES_MAX = 1024 * 1024;
const POSITION_OVERHEAD_BYTES = 160;

export class SavedCursors {
  readonly #context: ReplicationContext;
  /** Used cursors are kept apart, so that a fast scan does not evict the cursor of a slow scan. */
  readonly #unused = new RecentPositions(UNUSED_BYTES_MAX);
  readonly #used = new RecentPositions(USED_BYTES_MAX);
  #serial: number;

  constructor(context: ReplicationContext) {
    this.#context = context;
    const run = context.engine.identity.incarnation + context.view.self;
    this.#serial = Math.floor(((run * GOLDEN_RATIO) % 1) * CURSOR_FORMAT.serials);
  }

  /** Returns a new cursor for the position. `previous` is the cursor that the client has sent. */
  save(keyspace: KeyspaceNumber, position: KeyPosition, previous: number): number {
    const { peers, requestMs, view } = this.#context;
    const cursor = this.#chooseNumber(position.slot);
    const request = { kind: 'save-cursor', cursor, position, previous } as const;
    this.respond(request);
    // The reply to the client need not wait, because the other nodes can ask the issuer.
    for (const member of view.primaries(view.keyspace(keyspace), position.slot)) {
      if (this.#canAsk(member)) void callPeer(peers, member, request, requestMs);
    }
    return cursor;
  }

  /** Returns the position of a cursor, or the start of its slot if no node has the position. */
  async load(keyspace: KeyspaceNumber, cursor: number): Promise<KeyPosition> {
    const own = this.#use(cursor);
    if (own !== undefined) return own;
    const { peers, requestMs, view } = this.#context;
    const { slot, issuers } = decodeCursor(cursor, view.memberCount);
    const request = { kind: 'read-cursor', cursor } as const;
    for (const member of new Set([...issuers, ...view.primaries(view.keyspace(keyspace), slot)])) {
      if (!this.#canAsk(member)) continue;
      const reply = await callPeer(peers, member, request, requestMs, { endsOnSilence: true });
      if (reply.kind === 'cursor' && reply.position !== undefined) return reply.position;
    }
    return startOfSlot(slot);
  }

  respond(request: CursorRequest): CursorReply {
    if (request.kind === 'read-cursor') {
      return { kind: 'cursor', position: this.#use(request.cursor) };
    }
    const { cursor, position, previous } = request;
    this.#use(previous);
    // A member that has forgotten a number may issue it again. Neither scan may then skip keys.
    const known = this.#take(cursor) ?? position;
    const isAmbiguous = isBefore(known, position) || isBefore(position, known);
    this.#unused.add(cursor, isAmbiguous ? startOfSlot(position.slot) : position);
    return { kind: 'cursor', position: undefined };
  }

  #chooseNumber(slot: Slot): number {
    const { view } = this.#context;
    for (;;) {
      this.#serial += 1;
      const cursor = encodeCursor({ slot, issuer: view.self, serial: this.#serial });
      if (!this.#unused.has(cursor) && !this.#used.has(cursor)) return cursor;
    }
  }

  #take(cursor: number): KeyPosition | undefined {
    return this.#unused.take(cursor) ?? this.#used.take(cursor);
  }

  #use(cursor: number): KeyPosition | undefined {
    const position = this.#take(cursor);
    if (position !== undefined) this.#used.add(cursor, position);
    return position;
  }

  #canAsk(member: MemberIndex): boolean {
    const { view } = this.#context;
    return member !== view.self && view.isAlive(member);
  }
}

/** Maps cursors to positions, and forgets the oldest positions beyond its size. */
class RecentPositions {
  readonly #bytesMax: number;
  /** A key is kept as a string, because a small buffer would retain the memory around it. */
  readonly #positions = new Map<number, { slot: Slot; after: string | undefined }>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  has(cursor: number): boolean {
    return this.#positions.has(cursor);
  }

  /** The cursor must not be in the map. */
  add(cursor: number, { slot, after }: KeyPosition): void {
    this.#positions.set(cursor, { slot, after: after?.toString('latin1') });
    this.#bytes += POSITION_OVERHEAD_BYTES + (after?.length ?? 0);
    while (this.#bytes > this.#bytesMax) this.take(this.#positions.keys().next().value as number);
  }

  take(cursor: number): KeyPosition | undefined {
    const found = this.#positions.get(cursor);
    if (found === undefined) return undefined;
    const { slot, after } = found;
    this.#positions.delete(cursor);
    this.#bytes -= POSITION_OVERHEAD_BYTES + (after?.length ?? 0);
    return { slot, after: after === undefined ? undefined : Buffer.from(after, 'latin1') };
  }
}
