// Remote procedure calls between the servers of the nodes, for reports and for the commands that
// concern several nodes. The node that serves the client checks the user's rights; its peers trust
// it, as they do for every other request.
//
//   request    u8 kind │ JSON [topic, argument]
//   response   JSON, or nothing if the node is starting or does not know the topic
//
// A node of an earlier release refuses a kind that it does not know, and so counts as silent.

import { type MaybePromise, thenOrNow } from '../base/maybe-promise.ts';
import type { ServerLink } from '../node/store.ts';

export type Peer = ServerLink['peers'][number];

/** Maps each topic to its handler. The arguments and the results must be plain JSON. */
type Handlers<Topics> = Record<keyof Topics, (argument: never) => unknown>;

export type ResultOf<Topics extends Handlers<Topics>, Topic extends keyof Topics> = NonNullable<
  Awaited<ReturnType<Topics[Topic]>>
>;

export interface PeerCall<Topics extends Handlers<Topics>, Topic extends keyof Topics> {
  readonly topic: Topic;
  readonly argument?: Parameters<Topics[Topic]>[0];
  /** The default is the response timeout of the link. */
  readonly budgetMs?: number;
}

const NOTHING = Buffer.alloc(0);

export class PeerCalls<Topics extends Handlers<Topics>> {
  readonly #servers: ServerLink;
  readonly #kind: number;
  readonly #topics: Topics;

  /** Begins to answer the requests of this kind. */
  constructor(servers: ServerLink, kind: number, topics: Topics) {
    this.#servers = servers;
    this.#kind = kind;
    this.#topics = topics;
    servers.setKindHandler(kind, (request) => this.#respond(request));
  }

  /** Calls the node with this number. Resolves with undefined if no result arrives. */
  call<Topic extends keyof Topics>(
    node: number,
    { topic, argument, budgetMs }: PeerCall<Topics, Topic>,
  ): Promise<ResultOf<Topics, Topic> | undefined> {
    const json = Buffer.from(JSON.stringify([topic, argument]));
    const request = Buffer.concat([Buffer.of(this.#kind), json]);
    return this.#servers.request(node, request, budgetMs).then((response) => {
      return response?.length ? JSON.parse(response.toString()) : undefined;
    });
  }

  /** Calls several nodes at once. The result of a node that is down or silent is undefined. */
  callEach<Topic extends keyof Topics>(peers: readonly Peer[], call: PeerCall<Topics, Topic>) {
    return Promise.all(
      peers.map(async (peer) => {
        return { peer, result: peer.isAlive ? await this.call(peer.number, call) : undefined };
      }),
    );
  }

  /** Runs the handler of this node. */
  callLocally<Topic extends keyof Topics>({ topic, argument }: PeerCall<Topics, Topic>) {
    return this.#topics[topic](argument as never) as ReturnType<Topics[Topic]>;
  }

  #respond(request: Buffer): MaybePromise<Buffer> {
    try {
      const [topic, argument]: [keyof Topics, never] = JSON.parse(request.toString('utf8', 1));
      if (!Object.hasOwn(this.#topics, topic)) return NOTHING;
      return thenOrNow(this.#topics[topic](argument), (result) => {
        return result === undefined ? NOTHING : Buffer.from(JSON.stringify(result));
      });
    } catch (error) {
      // A later release may send an argument that this release does not know.
      if (error instanceof SyntaxError || error instanceof TypeError) return NOTHING;
      throw error;
    }
  }
}
