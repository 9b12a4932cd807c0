// Carries the steps of a load between nodes. The bytes for a step travel ahead of it as a parcel,
// in pieces that are small enough not to delay the requests of clients. A node calls itself
// directly. Parcels are in memory only, and their total size is limited.

import { badBytes } from '../../../base/bytes.ts';
import { type ErrorCode, KvorumError } from '../../../base/errors.ts';
import { fanOut } from '../../../base/fan-out.ts';
import type { Timer } from '../../../base/host/host.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { BOOLEAN, json, REMAINING_BYTES } from '../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall, type PeerRequest } from '../../../dynamo/protocol/calls/peer-call.ts';
import { record, U32, VARINT } from '../../../dynamo/protocol/field-codec.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';

const PIECE_BYTES = 512 * 1024;
const PIECES_IN_FLIGHT = 4;
/** A node takes no further parcel while it has this much. That is enough for several loads. */
const PARCEL_BYTES_MAX = 96 * 1024 * 1024;
/** How long a step may take. A node that goes down is not awaited. */
export const STEP_MS_MAX = 45_000;
/** A parcel whose sender has vanished is dropped after this time without a use. */
const PARCEL_LEASE_MS = 2 * STEP_MS_MAX;

interface Piece {
  readonly parcel: number;
  readonly totalBytes: number;
  readonly offset: number;
  readonly bytes: Buffer;
}

interface StepRequest {
  readonly name: string;
  readonly argument: unknown;
}

interface StepResponse {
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
    options: { readonly budgetMs: number; readonly nodes: readonly number[] },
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
  lease?: Timer;
}

export class LoadLink {
  readonly #context: ReplicationContext;
  readonly #calls: PeerCalls;
  readonly #steps = new Map<string, (argument: never) => unknown>();
  readonly #parcels = new Map<number, Parcel>();
  readonly #dropParcel: RemoteStep<number, void>;

  constructor(context: ReplicationContext, calls: PeerCalls) {
    this.#context = context;
    this.#calls = calls;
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
      if (member === this.#context.view.self) return await run(argument);
      const { error, result } = await this.#call(member, LOAD_STEP.encode({ name, argument }));
      if (error !== undefined) throw new KvorumError(error.code, error.message, error.fix);
      return result as Result;
    };
  }

  /** Returns a number for a parcel. All members that get the same bytes may use it. */
  nameParcel(): number {
    const { random } = this.#context;
    return random.u32() * 2 ** 20 + (random.u32() >>> 12);
  }

  /** Rejects with NO_ANSWER or OVERLOADED. The caller must call dropParcel() in any case. */
  async sendParcel(member: MemberIndex, parcel: number, bytes: Buffer): Promise<void> {
    const { budget, view } = this.#context;
    if (member === view.self) {
      this.#parcels.set(parcel, { bytes, missing: new Set() });
      return;
    }
    const totalBytes = bytes.length;
    await fanOut(listOffsets(totalBytes), PIECES_IN_FLIGHT, async (offset) => {
      await budget.turn('backup');
      const piece = bytes.subarray(offset, offset + PIECE_BYTES);
      const request = LOAD_PIECE.encode({ parcel, totalBytes, offset, bytes: piece });
      if (!(await this.#call(member, request))) throw tooManyBatches(view.nameOf(member));
    });
  }

  /** A member that misses this request drops the parcel when its lease ends. */
  dropParcel(member: MemberIndex, parcel: number): void {
    if (this.#context.view.isAlive(member)) this.#dropParcel(member, parcel).catch(() => undefined);
  }

  /** Returns the bytes of a parcel that has arrived. Throws NO_ANSWER. */
  openParcel(id: number): Buffer {
    const parcel = this.#parcels.get(id);
    if (parcel?.missing.size !== 0) {
      const why = 'a batch was lost on its way, or its receiver has restarted';
      throw new KvorumError('NO_ANSWER', why, 'Send the batch again.');
    }
    this.#renew(id, parcel);
    return parcel.bytes;
  }

  async #call<Response>(member: MemberIndex, request: PeerRequest<Response>): Promise<Response> {
    const { view } = this.#context;
    const options = { budgetMs: STEP_MS_MAX, nodes: [view.nodeNumber(member)] };
    const [response] = (await this.#calls.broadcast(request, options)) ?? [];
    if (response !== undefined) return response;
    const why = `${view.nameOf(member)} did not respond`;
    throw new KvorumError('NO_ANSWER', why, 'Run the command again when the node is up.');
  }

  async #respond(request: StepRequest | undefined): Promise<StepResponse> {
    const run = this.#steps.get(request?.name ?? '');
    if (request === undefined || run === undefined) throw badBytes('an unknown step of a load');
    try {
      return { result: await run(request.argument as never) };
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      return { error: { code: error.code, message: error.message, fix: error.fix } };
    }
  }

  #receive({ bytes, offset, parcel: id, totalBytes }: Piece): boolean {
    let parcel = this.#parcels.get(id);
    if (parcel === undefined) {
      const heldBytes = this.#parcels.values().reduce((sum, each) => sum + each.bytes.length, 0);
      if (heldBytes >= PARCEL_BYTES_MAX) return false;
      const missing = new Set(listOffsets(totalBytes));
      parcel = { bytes: Buffer.allocUnsafeSlow(totalBytes), missing };
      this.#parcels.set(id, parcel);
    }
    this.#renew(id, parcel);
    if (bytes.length !== Math.min(PIECE_BYTES, parcel.bytes.length - offset)) {
      throw badBytes('a piece does not fit into its parcel');
    }
    if (parcel.missing.delete(offset)) parcel.bytes.set(bytes, offset);
    return true;
  }

  #renew(id: number, parcel: Parcel): void {
    parcel.lease?.cancel();
    parcel.lease = this.#context.clock.after(PARCEL_LEASE_MS, () => this.#drop(id));
  }

  #drop(id: number): void {
    this.#parcels.get(id)?.lease?.cancel();
    this.#parcels.delete(id);
  }
}

function listOffsets(totalBytes: number): number[] {
  return Array.from({ length: Math.ceil(totalBytes / PIECE_BYTES) }, (_, at) => at * PIECE_BYTES);
}

export function tooManyBatches(node: string): KvorumError {
  const why = `${node} has as many batches of loads in its memory as it may`;
  return new KvorumError('OVERLOADED', why, 'Run fewer imports and restores at once.');
}
