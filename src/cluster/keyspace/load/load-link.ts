// Carries the steps of a load between nodes. The bytes for a step travel ahead of it as a parcel,
// in pieces that are small enough not to delay the requests of clients. A node calls itself
// directly. Parcels are in memory only (parcel-memory.ts), and their total size is limited. A
// piece crosses the link to another data center once, and a member there passes it on.
//
// A step takes as long as the budget of a busy node makes it take. So its node responds that it is
// pending, and the caller asks again.

import { badBytes } from '../../../base/bytes.ts';
import { type ErrorCode, KvorumError } from '../../../base/errors.ts';
import { fanOut } from '../../../base/fan-out.ts';
import type { Timer } from '../../../base/host/host.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { BOOLEAN, json, REMAINING_BYTES } from '../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall, type PeerRequest } from '../../../dynamo/protocol/calls/peer-call.ts';
import { byDataCenter, type ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import { record, U32, VARINT } from '../../../dynamo/protocol/field-codec.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { ParcelMemory } from './parcel-memory.ts';

/** A batch is given up after this time, which even a starved node does not need. */
export const BATCH_MS_MAX = 240_000;
/** The allocator reuses buffers of this size, but maps fresh pages for those above 256 KiB. */
const PIECE_BYTES = 224 * 1024;
const PIECES_IN_FLIGHT = 4;
/** A node takes no further parcel while it has this much. That is enough for several loads. */
const PARCEL_BYTES_MAX = 96 * 1024 * 1024;
/** The timeout of a request, as a multiple of the time for which its receiver may wait. */
const TIMEOUT_FACTOR = 3;
const LOSSES_MAX = 3;
/** A parcel whose sender has vanished is dropped after this time, or sooner if room is needed. */
const IDLE_PARCEL_MS = { most: 300_000, least: 60_000 };

interface Piece {
  readonly parcel: number;
  readonly totalBytes: number;
  readonly offset: number;
  readonly bytes: Buffer;
}

interface StepRequest {
  readonly id: number;
  readonly name: string;
  readonly argument: unknown;
}

interface StepResponse {
  readonly isPending?: true;
  readonly result?: unknown;
  readonly error?: { readonly code: ErrorCode; readonly message: string; readonly fix: string };
}

/** The response says whether the receiver has room for the parcel. */
export const LOAD_PIECE = new PeerCall('load-piece', {
  request: record<Piece>({ parcel: VARINT, totalBytes: U32, offset: U32, bytes: REMAINING_BYTES }),
  response: BOOLEAN,
});
export const LOAD_STEP = new PeerCall('load-step', {
  request: json<StepRequest>(),
  response: json<StepResponse>(),
});

/** What a load needs of node/server-link.ts. */
export interface PeerCalls {
  handle<Request, Response>(
    call: PeerCall<Request, Response>,
    handler: NoInfer<
      (request: Request) => MaybePromise<[Response] extends [null] ? void : Response>
    >,
  ): void;
  broadcast<Response>(
    request: PeerRequest<Response>,
    options: {
      readonly budgetMs: number;
      readonly nodes: readonly number[];
      readonly isRelayed?: boolean;
    },
  ): Promise<readonly Response[]> | undefined;
}

/** Runs a step on a member. Rejects with the step's error, or with NO_ANSWER. */
export type RemoteStep<Argument, Result> = (
  member: MemberIndex,
  argument: Argument,
) => Promise<Result>;

interface Parcel {
  readonly bytes: Buffer;
  /** The offsets of the pieces that have not arrived. */
  readonly missing: Set<number>;
  usedMs?: number;
  lease?: Timer;
}

export class LoadLink {
  readonly #context: ReplicationContext;
  readonly #calls: PeerCalls;
  readonly #memory: ParcelMemory;
  readonly #steps = new Map<string, (argument: never) => unknown>();
  readonly #parcels = new Map<number, Parcel>();
  /** The steps that other nodes have started here, by their ids. */
  readonly #running = new Map<number, Promise<StepResponse>>();
  readonly #dropParcel: RemoteStep<number, void>;

  constructor(context: ReplicationContext, calls: PeerCalls, memory: ParcelMemory) {
    this.#context = context;
    this.#calls = calls;
    this.#memory = memory;
    calls.handle(LOAD_PIECE, (piece) => this.#receive(piece));
    calls.handle(LOAD_STEP, (request) => this.#respond(request));
    this.#dropParcel = this.defineStep('drop', (parcel: number) => this.#drop(parcel));
  }

  close(): void {
    for (const parcel of this.#parcels.keys()) this.#drop(parcel);
  }

  /** The argument and the result of a step must be plain data for JSON. */
  defineStep<Argument, Result>(
    name: string,
    run: (argument: Argument) => MaybePromise<Result>,
  ): RemoteStep<Argument, Result> {
    this.#steps.set(name, run);
    return async (member, argument) => {
      const { clock, view } = this.#context;
      if (member === view.self) return await run(argument);
      const endMs = clock.monotonicMs() + BATCH_MS_MAX;
      const request = LOAD_STEP.encode({ id: this.drawId(), name, argument });
      let response = await this.#call(member, request);
      while (response.isPending) {
        // A step may never end on a disk that has stalled.
        if (view.rejectsWrites(member) || clock.monotonicMs() > endMs) throw noAnswer(view, member);
        response = await this.#call(member, request);
      }
      const { error, result } = response;
      if (error !== undefined) throw new KvorumError(error.code, error.message, error.fix);
      return result as Result;
    };
  }

  /** Resolves with the results of the members that respond. */
  async askLiveMembers<Result>(ask: (member: MemberIndex) => Promise<Result>) {
    const { view } = this.#context;
    const results = new Map<MemberIndex, Result>();
    const asking = Array.from({ length: view.memberCount }, async (_, member) => {
      if (member !== view.self && !(view.isPresent(member) && view.isAlive(member))) return;
      try {
        results.set(member, await ask(member));
      } catch (error) {
        if (!(error instanceof KvorumError)) throw error;
      }
    });
    await Promise.all(asking);
    return results;
  }

  /** Returns a random number of 52 bits, which names a parcel or a step on all members. */
  drawId(): number {
    const { random } = this.#context;
    return random.u32() * 2 ** 20 + (random.u32() >>> 12);
  }

  /**
   * Rejects with NO_ANSWER or OVERLOADED. The caller must call dropParcel() in any case. After a
   * rejection, late pieces may be read from reused memory, so the member must not use the parcel.
   */
  async sendParcel(member: MemberIndex, parcel: number, bytes: Buffer): Promise<void> {
    const { view } = this.#context;
    if (member === view.self) {
      this.#parcels.set(parcel, { bytes: this.#memory.share(bytes), missing: new Set() });
      return;
    }
    await this.#forEachPiece(parcel, bytes, (request) => this.#sendPiece(member, request));
  }

  /** Returns a function that is like sendParcel(), and must be called for each of the members. */
  spreadParcel(
    members: readonly MemberIndex[],
    parcel: number,
    bytes: Buffer,
  ): (member: MemberIndex) => Promise<void> {
    const [, ...far] = byDataCenter(this.#context.view, members);
    const relays = far.map((group) => ({ group, failing: this.#relay(group, parcel, bytes) }));
    return async (member) => {
      const relay = relays.find(({ group }) => group.includes(member));
      if (relay === undefined) return await this.sendParcel(member, parcel, bytes);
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
      const responses = (await this.#calls.broadcast(request, options)) ?? [];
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
    const hasRoom = await this.#call(member, request);
    if (!hasRoom) throw tooManyBatches(this.#context.view.nameOf(member));
  }

  /** A member that misses this request drops the parcel when its lease ends. */
  dropParcel(member: MemberIndex, parcel: number): void {
    if (this.#context.view.isAlive(member)) this.#dropParcel(member, parcel).catch(() => undefined);
  }

  /**
   * Lends the bytes of a parcel that has arrived. They stay valid until `read` has settled, even if
   * the parcel is dropped meanwhile. Rejects with NO_ANSWER.
   */
  async readParcel<Result>(id: number, read: (bytes: Buffer) => Promise<Result>): Promise<Result> {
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

  /** Repeats a request that is lost, as long as the member is alive. */
  async #call<Response>(member: MemberIndex, request: PeerRequest<Response>): Promise<Response> {
    const { requestMs, view } = this.#context;
    const options = { budgetMs: TIMEOUT_FACTOR * requestMs, nodes: [view.nodeNumber(member)] };
    for (let losses = 0; losses < LOSSES_MAX && view.isAlive(member); losses++) {
      const [response] = (await this.#calls.broadcast(request, options)) ?? [];
      if (response !== undefined) return response;
    }
    throw noAnswer(view, member);
  }

  async #respond(request: StepRequest | undefined): Promise<StepResponse> {
    const { clock, requestMs } = this.#context;
    if (request === undefined) throw badBytes('a step of a load is empty');
    const { promise, resolve } = Promise.withResolvers<StepResponse>();
    const timer = clock.after(requestMs, () => resolve({ isPending: true }));
    const running = this.#running.get(request.id) ?? this.#start(request);
    return await Promise.race([running, promise]).finally(() => timer.cancel());
  }

  /** The response is kept for as long as the caller may repeat its request. */
  #start({ argument, id, name }: StepRequest): Promise<StepResponse> {
    const { clock, requestMs } = this.#context;
    const step = this.#steps.get(name);
    if (step === undefined) throw badBytes(`a load has no step "${name}"`);
    const run = async (): Promise<StepResponse> => {
      try {
        return { result: await step(argument as never) };
      } catch (error) {
        if (!(error instanceof KvorumError)) throw error;
        return { error: { code: error.code, message: error.message, fix: error.fix } };
      } finally {
        clock.after(LOSSES_MAX * TIMEOUT_FACTOR * requestMs, () => this.#running.delete(id));
      }
    };
    const running = run();
    this.#running.set(id, running);
    return running;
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
      this.#drop(id);
      heldBytes -= bytes.length;
    }
    return heldBytes < PARCEL_BYTES_MAX;
  }

  #renew(id: number, parcel: Parcel): void {
    const { clock } = this.#context;
    parcel.usedMs = clock.monotonicMs();
    parcel.lease?.cancel();
    parcel.lease = clock.after(IDLE_PARCEL_MS.most, () => this.#drop(id));
  }

  #drop(id: number): void {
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

function noAnswer(view: ClusterView, member: MemberIndex): KvorumError {
  const why = `${view.nameOf(member)} did not respond`;
  return new KvorumError('NO_ANSWER', why, 'Run the command again when the node is up.');
}

export function tooManyBatches(node: string): KvorumError {
  const why = `${node} has as many batches of loads in its memory as it may`;
  return new KvorumError('OVERLOADED', why, 'Run fewer imports and restores at once.');
}
