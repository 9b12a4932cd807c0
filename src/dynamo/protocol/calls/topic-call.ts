// A peer call that selects a function by its name, the topic. The signatures of the functions give
// the types of the requests and responses, which must be plain JSON. The steps of a load are
// topics too, but may outlast a request, and so have their own call (bulk-load/load-steps.ts).
//
//   request    JSON [topic, argument]
//   response   JSON, or nothing if the node has no result or does not know the topic

import { badBytes } from '../../../base/bytes.ts';
import { json } from './call-codecs.ts';
import { type CallName, PeerCall, type PeerRequest } from './peer-call.ts';

export type Functions<Topics> = Record<keyof Topics, (argument: never) => unknown>;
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

  /**
   * Returns the handler that runs the requested function, and passes its errors on. A new form of
   * an argument needs a new topic, or a gate on its release.
   */
  dispatchTo(topics: Topics): (request: TopicPair) => unknown {
    return (request) => {
      if (!Array.isArray(request) || typeof request[0] !== 'string') {
        throw badBytes(`a request of the call ${this.name} names no topic`);
      }
      const topic = request[0] as keyof Topics;
      return Object.hasOwn(topics, topic) ? topics[topic](request[1] as never) : undefined;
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
