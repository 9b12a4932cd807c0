// Carries the bytes for a step of a load (load-steps.ts) ahead of it as a parcel, in pieces that are
// small enough not to delay the requests of clients. Parcels are in memory only (parcel-memory.ts),
// and their total size is limited. A piece crosses the link to another data center once, and a
// member there passes it on.

import { badBytes } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import { fanOut } from '../../../base/fan-out.ts';
import type { Timer } from '../../../base/host/host.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { BOOLEAN, REMAINING_BYTES } from '../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall, type PeerRequest } from '../../../dynamo/protocol/calls/peer-call.ts';
import { byDataCenter } from '../../../dynamo/protocol/cluster-view.ts';
import { record, U32, VARINT } from '../../../dynamo/protocol/field-codec.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { callMember, type LoadLink, TIMEOUT_FACTOR } from './load-link.ts';
import type { LoadSteps, RunStep } from './load-steps.ts';
import type { ParcelMemory } from './parcel-memory.ts';

/** The allocator reuses buffers of this size, but maps fresh pages for those above 256 KiB. */
const PIECE_BYTES = 224 * 1024;
const PIECES_IN_FLIGHT = 4;
/** A node takes no further parcel while it has this much. That is enough for several loads. */
const PARCEL_BYTES_MAX = 96 * 1024 * 1024;
/** A parcel whose sender has vanished is dropped after this time, or sooner if room is needed. */
const IDLE_PARCEL_MS = { most: 300_000, least: 60_000 };

interface Piece {
  readonly parcel: number;
  readonly totalBytes: number;
  readonly offset: number;
  readonly bytes: Buffer;
}

/** The response says whether the receiver has room for the parcel. */
export const LOAD_PIECE = new PeerCall('load-piece', {
  request: record<Piece>({ parcel: VARINT, totalBytes: U32, offset: U32, bytes: REMAINING_BYTES }),
  response: BOOLEAN,
});

interface Parcel {
  readonly bytes: Buffer;
  /** The offsets of the pieces that have not arrived. */
  readonly missing: Set<number>;
  usedMs?: number;
  lease?: Timer;
}

export class Parcels {
  readonly #context: ReplicationContext;
  readonly #link: LoadLink;
  readonly #memory: ParcelMemory;
  readonly #parcels = new Map<number, Parcel>();
  readonly #runStep: RunStep<{ drop(parcel: number): void }>;

  constructor(link: LoadLink, steps: LoadSteps, memory: ParcelMemory) {
    this.#context = link.context;
    this.#link = link;
    this.#memory = memory;
    link.calls.handle(LOAD_PIECE, (piece) => this.#receive(piece));
    this.#runStep = steps.serve({ drop: (parcel: number) => this.#remove(parcel) });
  }

  close(): void {
    for (const parcel of this.#parcels.keys()) this.#remove(parcel);
  }

  /**
   * Rejects with NO_ANSWER or OVERLOADED. The caller must call drop() in any case. After a
   * rejection, late pieces may be read from reused memory, so the member must not use the parcel.
   */
  async send(member: MemberIndex, parcel: number, bytes: Buffer): Promise<void> {
    const { view } = this.#context;
    if (member === view.self) {
      this.#parcels.set(parcel, { bytes: this.#memory.share(bytes), missing: new Set() });
      return;
    }
    await this.#forEachPiece(parcel, bytes, (request) => this.#sendPiece(member, request));
  }

  /** Returns a function that is like send(), and must be called for each of the members. */
  spread(
    members: readonly MemberIndex[],
    parcel: number,
    bytes: Buffer,
  ): (member: MemberIndex) => Promise<void> {
    const [, ...far] = byDataCenter(this.#context.view, members);
    const relays = far.map((group) => ({ group, failing: this.#relay(group, parcel, bytes) }));
    return async (member) => {
      const relay = relays.find(({ group }) => group.includes(member));
      if (relay === undefined) return await this.send(member, parcel, bytes);
      const failure = (await relay.failing).get(member);
      if (failure !== undefined) throw failure;
    };
  }

  /** Sends a parcel to members of one data center. Resolves with the errors of those that fail. */
  async #relay(members: readonly MemberIndex[], parcel: number, bytes: Buffer) {
    const { requestMs, view } = this.#context;
    const failures = new Map<MemberIndex, KvorumError>();
    await this.#forEachPiece(parcel, bytes, async (request) => {
      const receivers = members.filter((member) => !failures.has(member));
      const nodes = receivers.map((member) => view.nodeNumber(member));
      const options = { budgetMs: TIMEOUT_FACTOR * requestMs, nodes, isRelayed: true };
      const responses = (await this.#link.calls.broadcast(request, options)) ?? [];
      if (responses.length === receivers.length && !responses.includes(false)) return;
      // Direct requests tell a lost relay from a member that has failed.
      const repeats = receivers.map(async (member) => {
        try {
          await this.#sendPiece(member, request);
        } catch (error) {
          if (!(error instanceof KvorumError)) throw error;
          failures.set(member, error);
        }
      });
      await Promise.all(repeats);
    });
    return failures;
  }

  async #forEachPiece(
    parcel: number,
    bytes: Buffer,
    send: (request: PeerRequest<boolean>) => Promise<void>,
  ): Promise<void> {
    const totalBytes = bytes.length;
    await fanOut(listOffsets(totalBytes), PIECES_IN_FLIGHT, async (offset) => {
      await this.#context.budget.turn('backup');
      const piece = bytes.subarray(offset, offset + PIECE_BYTES);
      await send(LOAD_PIECE.encode({ parcel, totalBytes, offset, bytes: piece }));
    });
  }

  async #sendPiece(member: MemberIndex, request: PeerRequest<boolean>): Promise<void> {
    const hasRoom = await callMember(this.#link, member, request);
    if (!hasRoom) throw tooManyBatches(this.#context.view.nameOf(member));
  }

  /** A member that misses this request drops the parcel when its lease ends. */
  drop(member: MemberIndex, parcel: number): void {
    if (!this.#context.view.isAlive(member)) return;
    this.#runStep(member, 'drop', parcel).catch(() => undefined);
  }

  /**
   * Lends the bytes of a parcel that has arrived. They stay valid until `read` has settled, even if
   * the parcel is dropped meanwhile. Rejects with NO_ANSWER.
   */
  async read<Result>(id: number, read: (bytes: Buffer) => Promise<Result>): Promise<Result> {
    const parcel = this.#parcels.get(id);
    if (parcel?.missing.size !== 0) {
      const why = 'a batch was lost on its way, or its receiver has restarted';
      throw new KvorumError('NO_ANSWER', why, 'Send the batch again.');
    }
    this.#renew(id, parcel);
    const bytes = this.#memory.share(parcel.bytes);
    try {
      return await read(bytes);
    } finally {
      this.#memory.release(bytes);
    }
  }

  #receive({ bytes, offset, parcel: id, totalBytes }: Piece): boolean {
    let parcel = this.#parcels.get(id);
    if (parcel === undefined) {
      if (!this.#makeRoom()) return false;
      const missing = new Set(listOffsets(totalBytes));
      parcel = { bytes: this.#memory.take(totalBytes), missing };
      this.#parcels.set(id, parcel);
    }
    this.#renew(id, parcel);
    if (bytes.length !== Math.min(PIECE_BYTES, parcel.bytes.length - offset)) {
      throw badBytes('a piece does not fit into its parcel');
    }
    if (parcel.missing.delete(offset)) bytes.copy(parcel.bytes, offset);
    return true;
  }

  /** Returns whether a further parcel may arrive. */
  #makeRoom(): boolean {
    const idleSinceMs = this.#context.clock.monotonicMs() - IDLE_PARCEL_MS.least;
    let heldBytes = this.#parcels.values().reduce((sum, { bytes }) => sum + bytes.length, 0);
    for (const [id, { bytes, usedMs = idleSinceMs }] of this.#parcels) {
      if (heldBytes < PARCEL_BYTES_MAX || usedMs >= idleSinceMs) continue;
      this.#remove(id);
      heldBytes -= bytes.length;
    }
    return heldBytes < PARCEL_BYTES_MAX;
  }

  #renew(id: number, parcel: Parcel): void {
    const { clock } = this.#context;
    parcel.usedMs = clock.monotonicMs();
    parcel.lease?.cancel();
    parcel.lease = clock.after(IDLE_PARCEL_MS.most, () => this.#remove(id));
  }

  #remove(id: number): void {
    const parcel = this.#parcels.get(id);
    if (parcel === undefined) return;
    this.#parcels.delete(id);
    parcel.lease?.cancel();
    this.#memory.release(parcel.bytes);
  }
}

function listOffsets(totalBytes: number): number[] {
  return Array.from({ length: Math.ceil(totalBytes / PIECE_BYTES) }, (_, at) => at * PIECE_BYTES);
}

export function tooManyBatches(node: string): KvorumError {
  const why = `${node} has as many batches of loads in its memory as it may`;
  return new KvorumError('OVERLOADED', why, 'Run fewer imports and restores at once.');
}
