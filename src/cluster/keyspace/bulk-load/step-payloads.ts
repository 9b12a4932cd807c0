// Carries the bytes for a step of a load (load-steps.ts) ahead of it, in pieces that are small
// enough not to delay the requests of clients. These payloads are in memory only
// (payload-memory.ts), and their total size is limited. A piece crosses the link to another data
// center once, and a member there passes it on.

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
import type { PayloadMemory } from './payload-memory.ts';

/** The allocator reuses buffers of this size, but maps fresh pages for those above 256 KiB. */
const PIECE_BYTES = 224 * 1024;
const PIECES_IN_FLIGHT = 4;
/** A node takes no further payload while it has this much. That is enough for several loads. */
const PAYLOAD_BYTES_MAX = 96 * 1024 * 1024;
/** A payload whose sender has vanished is dropped after this time, or sooner if room is needed. */
const IDLE_PAYLOAD_MS = { most: 300_000, least: 60_000 };

interface Piece {
  readonly payload: number;
  readonly totalBytes: number;
  readonly offset: number;
  readonly bytes: Buffer;
}

/** The response says whether the receiver has room for the payload. */
export const LOAD_PIECE = new PeerCall('load-piece', {
  request: record<Piece>({ payload: VARINT, totalBytes: U32, offset: U32, bytes: REMAINING_BYTES }),
  response: BOOLEAN,
});

/** How the argument of a step names its payload. */
export interface PayloadReference {
  /** The id of the payload. The name of this field is part of the protocol. */
  readonly parcel: number;
}

interface StoredPayload {
  readonly bytes: Buffer;
  /** The offsets of the pieces that have not arrived. */
  readonly missing: Set<number>;
  usedMs?: number;
  lease?: Timer;
}

export class StepPayloads {
  readonly #context: ReplicationContext;
  readonly #link: LoadLink;
  readonly #memory: PayloadMemory;
  readonly #payloads = new Map<number, StoredPayload>();
  readonly #runStep: RunStep<{ drop(payload: number): void }>;

  constructor(link: LoadLink, steps: LoadSteps, memory: PayloadMemory) {
    this.#context = link.context;
    this.#link = link;
    this.#memory = memory;
    link.calls.handle(LOAD_PIECE, (piece) => this.#receive(piece));
    this.#runStep = steps.serve({ drop: (payload: number) => this.#remove(payload) });
  }

  close(): void {
    for (const payload of this.#payloads.keys()) this.#remove(payload);
  }

  /**
   * Rejects with NO_ANSWER or OVERLOADED. The caller must call drop() in any case. After a
   * rejection, late pieces may be read from reused memory, so the member must not use the payload.
   */
  async send(member: MemberIndex, payload: number, bytes: Buffer): Promise<void> {
    const { view } = this.#context;
    if (member === view.self) {
      this.#payloads.set(payload, { bytes: this.#memory.share(bytes), missing: new Set() });
      return;
    }
    await this.#forEachPiece(payload, bytes, (request) => this.#sendPiece(member, request));
  }

  /** Returns a function that is like send(), and must be called for each of the members. */
  spread(
    members: readonly MemberIndex[],
    payload: number,
    bytes: Buffer,
  ): (member: MemberIndex) => Promise<void> {
    const [, ...far] = byDataCenter(this.#context.view, members);
    const relays = far.map((group) => ({ group, failing: this.#relay(group, payload, bytes) }));
    return async (member) => {
      const relay = relays.find(({ group }) => group.includes(member));
      if (relay === undefined) return await this.send(member, payload, bytes);
      const failure = (await relay.failing).get(member);
      if (failure !== undefined) throw failure;
    };
  }

  /** Sends a payload to members of one data center. Resolves with the errors of those that fail. */
  async #relay(members: readonly MemberIndex[], payload: number, bytes: Buffer) {
    const { requestMs, view } = this.#context;
    const failures = new Map<MemberIndex, KvorumError>();
    await this.#forEachPiece(payload, bytes, async (request) => {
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
    payload: number,
    bytes: Buffer,
    send: (request: PeerRequest<boolean>) => Promise<void>,
  ): Promise<void> {
    const totalBytes = bytes.length;
    await fanOut(listOffsets(totalBytes), PIECES_IN_FLIGHT, async (offset) => {
      await this.#context.budget.turn('backup');
      const piece = bytes.subarray(offset, offset + PIECE_BYTES);
      await send(LOAD_PIECE.encode({ payload, totalBytes, offset, bytes: piece }));
    });
  }

  async #sendPiece(member: MemberIndex, request: PeerRequest<boolean>): Promise<void> {
    const hasRoom = await callMember(this.#link, member, request);
    if (!hasRoom) throw tooManyBatches(this.#context.view.nameOf(member));
  }

  /** A member that misses this request drops the payload when its lease ends. */
  drop(member: MemberIndex, payload: number): void {
    if (!this.#context.view.isAlive(member)) return;
    this.#runStep(member, 'drop', payload).catch(() => undefined);
  }

  /**
   * Lends the bytes of a payload that has arrived. They stay valid until `read` has settled, even
   * if the payload is dropped meanwhile. Rejects with NO_ANSWER.
   */
  async read<Result>(id: number, read: (bytes: Buffer) => Promise<Result>): Promise<Result> {
    const payload = this.#payloads.get(id);
    if (payload?.missing.size !== 0) {
      const why = 'a batch was lost on its way, or its receiver has restarted';
      throw new KvorumError('NO_ANSWER', why, 'Send the batch again.');
    }
    this.#renew(id, payload);
    const bytes = this.#memory.share(payload.bytes);
    try {
      return await read(bytes);
    } finally {
      this.#memory.release(bytes);
    }
  }

  #receive({ bytes, offset, payload: id, totalBytes }: Piece): boolean {
    let payload = this.#payloads.get(id);
    if (payload === undefined) {
      if (!this.#makeRoom()) return false;
      const missing = new Set(listOffsets(totalBytes));
      payload = { bytes: this.#memory.take(totalBytes), missing };
      this.#payloads.set(id, payload);
    }
    this.#renew(id, payload);
    if (bytes.length !== Math.min(PIECE_BYTES, payload.bytes.length - offset)) {
      throw badBytes('a piece does not fit into its payload');
    }
    if (payload.missing.delete(offset)) bytes.copy(payload.bytes, offset);
    return true;
  }

  /** Returns whether a further payload may arrive. */
  #makeRoom(): boolean {
    const idleSinceMs = this.#context.clock.monotonicMs() - IDLE_PAYLOAD_MS.least;
    let heldBytes = this.#payloads.values().reduce((sum, { bytes }) => sum + bytes.length, 0);
    for (const [id, { bytes, usedMs = idleSinceMs }] of this.#payloads) {
      if (heldBytes < PAYLOAD_BYTES_MAX || usedMs >= idleSinceMs) continue;
      this.#remove(id);
      heldBytes -= bytes.length;
    }
    return heldBytes < PAYLOAD_BYTES_MAX;
  }

  #renew(id: number, payload: StoredPayload): void {
    const { clock } = this.#context;
    payload.usedMs = clock.monotonicMs();
    payload.lease?.cancel();
    payload.lease = clock.after(IDLE_PAYLOAD_MS.most, () => this.#remove(id));
  }

  #remove(id: number): void {
    const payload = this.#payloads.get(id);
    if (payload === undefined) return;
    this.#payloads.delete(id);
    payload.lease?.cancel();
    this.#memory.release(payload.bytes);
  }
}

function listOffsets(totalBytes: number): number[] {
  return Array.from({ length: Math.ceil(totalBytes / PIECE_BYTES) }, (_, at) => at * PIECE_BYTES);
}

export function tooManyBatches(node: string): KvorumError {
  const why = `${node} has as many batches of loads in its memory as it may`;
  return new KvorumError('OVERLOADED', why, 'Run fewer imports and restores at once.');
}
