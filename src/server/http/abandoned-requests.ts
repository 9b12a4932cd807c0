// Keeps the writes of HTTP clients that have timed out from overwriting newer values
// (replication/load/pause-detector.ts). Node.js ends its side of a connection as soon as the client
// has ended its own, so a socket that is not writable has no client that waits.

import type { FastifyInstance, FastifyRequest } from 'fastify';
import { CLIENT_PATIENCE_MS } from '../../dynamo/replication/load/pause-detector.ts';
import type { NodeView } from './node-view.ts';
import { badRequest } from './problem.ts';

/** Holds requests while the node resumes from a pause, and drops them if their client has left. */
export function dropAbandonedRequests(app: FastifyInstance, view: NodeView): void {
  const check = async ({ socket }: FastifyRequest) => {
    const { resumption } = view.store.gate;
    if (resumption === undefined) return;
    await resumption;
    if (socket.writable) return;
    throw badRequest('the connection has ended while this node was paused', 'Send it again.');
  };
  app.addHook('onRequest', check);
  // The pause may also fall between the headers and the body.
  app.addHook('preHandler', check);
}

/** Returns the client of a request that starts to run. */
export function watchClient({ socket }: FastifyRequest, view: NodeView) {
  const { clock } = view.resp.info;
  const startMs = clock.monotonicMs();
  return {
    get hasGivenUp(): boolean {
      return !socket.writable && clock.monotonicMs() - startMs >= CLIENT_PATIENCE_MS;
    },
  };
}
