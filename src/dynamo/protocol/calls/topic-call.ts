// A peer call that selects a function by its name, the topic. The signatures of the functions give
// the types of the requests and responses, which must be plain JSON.
//
//   request    JSON [topic, argument]
//   response   JSON, or nothing if the node has no result or does not know the topic

import { json } from './call-codecs.ts';
import { type CallName, PeerCall, type PeerRequest } from './peer-call.ts';

type Functions<Topics> = Record<keyof Topics, (argument: never) => unknown>;
type TopicPair = readonly [topic: PropertyKey, argument: unknown];

export type ResultOf<Topics extends Functions<Topics>, Topic extends keyof Topics> = NonNullable<
  Awaited<ReturnType<Topics[Topic]>>
>;

export interface TopicRequest<Topics extends Functions<Topics>, Topic extends keyof Topics> {
  readonly topic: Topic;
  readonly argument?: Parameters<Topics[Topic]>[0];
}

export class TopicCall<Topics extends Functions<Topics>> extends PeerCall<TopicPair, unknown> {
  constructor(name: CallName) {
    super(name, { request: json(), response: json() });
  }

  encodeTopic<Topic extends keyof Topics>({ topic, argument }: TopicRequest<Topics, Topic>) {
    return this.encode([topic, argument]) as PeerRequest<ResultOf<Topics, Topic>>;
  }

  /** Returns the handler that runs the requested function. */
  dispatchTo(topics: Topics): (request: TopicPair) => unknown {
    return (request) => {
      try {
        const [topic, argument] = request as [keyof Topics, never];
        return Object.hasOwn(topics, topic) ? topics[topic](argument) : undefined;
      } catch (error) {
        // A later release may send an argument that this release does not know.
        if (error instanceof TypeError) return undefined;
        throw error;
      }
    };
  }
}

/** Runs a request on this node. */
export function runTopic<Topics extends Functions<Topics>, Topic extends keyof Topics>(
  topics: Topics,
  { topic, argument }: TopicRequest<Topics, Topic>,
) {
  return topics[topic](argument as never) as ReturnType<Topics[Topic]>;
}
