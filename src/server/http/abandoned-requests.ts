// Gives the writes of HTTP clients that may have timed out their cutoff (protocol/write-guard.ts).

import type { Socket } from 'node:net';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { HybridTime } from '../../dynamo/causality/hybrid-clock.ts';
import {
  findCutoff,
  findOpenCutoff,
  type Issuer,
  type Moment,
} from '../../dynamo/protocol/write-guard.ts';
import type { NodeView } from './node-view.ts';

interface TimedMoment extends Moment {
  readonly monotonicMs: number;
}

/** The value is undefined while the socket is open. */
const endsBySocket = new WeakMap<Socket, TimedMoment | undefined>();

/** The cutoffs of the requests that have waited through a long pause. */
const openCutoffs = new WeakMap<FastifyRequest, HybridTime | undefined>();

/** The monotonic time since which a request has waited for a clock inquiry. */
const heldSinceMs = new WeakMap<FastifyRequest, number>();

/** Records when each connection ends, which may be before the handler of its request starts. */
export function watchConnections(app: FastifyInstance, view: NodeView): void {
  app.addHook('onRequest', (request, _reply, done) => {
    const { socket } = request;
    if (view.store.gate.resumption !== undefined) {
      openCutoffs.set(request, findOpenCutoff(describeMoment(view)));
    }
    if (!endsBySocket.has(socket)) {
      endsBySocket.set(socket, undefined);
      const noteEnd = () =>
        endsBySocket.set(socket, endsBySocket.get(socket) ?? describeMoment(view));
      socket.once('end', noteEnd).once('close', noteEnd);
    }
    done();
  });
}

/** Holds requests while cluster time is in doubt. Their clients may time out meanwhile. */
export function awaitClockInquiries(app: FastifyInstance, view: NodeView): void {
  app.addHook('preHandler', (request, _reply, done) => {
    const { clockInquiry } = view.store;
    if (clockInquiry === undefined) return done();
    heldSinceMs.set(request, view.resp.info.clock.monotonicMs());
    void clockInquiry.then(() => done());
  });
}

function describeMoment({ resp, store }: NodeView): TimedMoment {
  const { clock } = resp.info;
  return {
    monotonicMs: clock.monotonicMs(),
    ownWallMs: clock.wallMs(),
    clusterMs: store.wallMs(),
    pausedMs: store.gate.pausedMs,
  };
}

/** Returns the client of a request that starts to run. */
export function issuerOf(request: FastifyRequest, view: NodeView): Issuer {
  const { socket } = request;
  const startMs = heldSinceMs.get(request) ?? view.resp.info.clock.monotonicMs();
  return {
    kind: 'client',
    get cutoff() {
      const end = endsBySocket.get(socket);
      const cutoff = end && findCutoff({ ...end, waitedMs: end.monotonicMs - startMs });
      return end?.pausedMs === undefined ? (openCutoffs.get(request) ?? cutoff) : cutoff;
    },
  };
}
