// Runs the steps of a load on other nodes, through one peer call. A node calls itself directly.
//
// A step takes as long as the budget of a busy node makes it take. So its node responds that it is
// pending, and the caller asks again.

import { badBytes } from '../../../base/bytes.ts';
import { type ErrorCode, KvorumError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { json } from '../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall, type PeerRequest } from '../../../dynamo/protocol/calls/peer-call.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';

/** A batch is given up after this time, which even a starved node does not need. */
export const BATCH_MS_MAX = 240_000;
/** The timeout of a request, as a multiple of the time for which its receiver may wait. */
export const TIMEOUT_FACTOR = 3;
const LOSSES_MAX = 3;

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

export class LoadLink {
  readonly #context: ReplicationContext;
  readonly #calls: PeerCalls;
  readonly #steps = new Map<string, (argument: never) => unknown>();
  /** The steps that other nodes have started here, by their ids. */
  readonly #running = new Map<number, Promise<StepResponse>>();

  constructor(context: ReplicationContext, calls: PeerCalls) {
    this.#context = context;
    this.#calls = calls;
    calls.handle(LOAD_STEP, (request) => this.#respond(request));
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
      let response = await this.call(member, request);
      while (response.isPending) {
        // A step may never end on a disk that has stalled.
        if (view.rejectsWrites(member) || clock.monotonicMs() > endMs) throw noAnswer(view, member);
        response = await this.call(member, request);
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

  /** Repeats a request that is lost, as long as the member is alive. Rejects with NO_ANSWER. */
  async call<Response>(member: MemberIndex, request: PeerRequest<Response>): Promise<Response> {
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
}

function noAnswer(view: ClusterView, member: MemberIndex): KvorumError {
  const why = `${view.nameOf(member)} did not respond`;
  return new KvorumError('NO_ANSWER', why, 'Run the command again when the node is up.');
}
