// Runs the steps of a load on the members. The steps are topics (protocol/calls/topic-call.ts), and
// a node calls its own steps directly.
//
// A step takes as long as the budget of a busy node makes it take. So its request has an id, its
// node responds that it is pending, and the caller asks again.

import { badBytes } from '../../../base/bytes.ts';
import { type ErrorCode, KvorumError } from '../../../base/errors.ts';
import { drawId, waitAtMost } from '../../../base/host/host.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { json } from '../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../dynamo/protocol/calls/peer-call.ts';
import { type Functions, runTopic } from '../../../dynamo/protocol/calls/topic-call.ts';
import { callMember, LOSSES_MAX, type LoadLink, noAnswer, TIMEOUT_FACTOR } from './load-link.ts';

/** A batch is given up after this time, which even a starved node does not need. */
export const BATCH_MS_MAX = 240_000;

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

/** Runs a step on a member. Rejects with the step's error, or with NO_ANSWER. */
export type RunStep<Topics extends Functions<Topics>> = <Topic extends keyof Topics & string>(
  member: MemberIndex,
  topic: Topic,
  argument: Parameters<Topics[Topic]>[0],
) => Promise<Awaited<ReturnType<Topics[Topic]>>>;

export class LoadSteps {
  readonly #link: LoadLink;
  readonly #topics: Record<string, (argument: unknown) => unknown> = {};
  /** The steps that other nodes have started here, by their ids. */
  readonly #running = new Map<number, Promise<StepResponse>>();

  constructor(link: LoadLink) {
    this.#link = link;
    link.calls.handle(LOAD_STEP, (request) => this.#respond(request));
  }

  /** Begins to answer these topics, and returns the function that runs them on any member. */
  serve<Topics extends Functions<Topics>>(topics: Topics): RunStep<Topics> {
    Object.assign(this.#topics, topics);
    return (member, topic, argument) => this.#run(member, topic, argument) as Promise<never>;
  }

  async #run(member: MemberIndex, topic: string, argument: unknown): Promise<unknown> {
    const { clock, random, view } = this.#link.context;
    if (member === view.self) return await runTopic(this.#topics, { topic, argument });
    const endMs = clock.monotonicMs() + BATCH_MS_MAX;
    const request = LOAD_STEP.encode({ id: drawId(random), name: topic, argument });
    let response = await callMember(this.#link, member, request);
    while (response.isPending) {
      // A step may never end on a disk that has stalled.
      if (view.rejectsWrites(member) || clock.monotonicMs() > endMs) throw noAnswer(view, member);
      response = await callMember(this.#link, member, request);
    }
    const { error, result } = response;
    if (error !== undefined) throw new KvorumError(error.code, error.message, error.fix);
    return result;
  }

  async #respond(request: StepRequest | undefined): Promise<StepResponse> {
    const { clock, requestMs } = this.#link.context;
    if (request === undefined) throw badBytes('a step of a load is empty');
    const run = () => this.#running.get(request.id) ?? this.#start(request);
    return (await waitAtMost(clock, requestMs, run)) ?? { isPending: true };
  }

  /** The response is kept for as long as the caller may repeat its request. */
  #start({ argument, id, name }: StepRequest): Promise<StepResponse> {
    const { clock, requestMs } = this.#link.context;
    if (!Object.hasOwn(this.#topics, name)) throw badBytes(`a load has no step "${name}"`);
    const run = async (): Promise<StepResponse> => {
      try {
        return { result: await runTopic(this.#topics, { topic: name, argument }) };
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
