// Limits HTTP/1.1 pipelining, in which a client sends requests before it has received earlier
// responses. Node.js starts them all at once, a thousand for each socket read, and keeps reading
// while their responses wait. This module runs only a few at a time and limits how many may wait.
// Node.js stops reading once responses are unread, so a client that writes all its requests first
// needs socket-read-ahead.ts.

import type { Socket } from 'node:net';
import type { FastifyInstance } from 'fastify';
import type { Log } from '../../base/host/host.ts';
import type { NodeView } from './node-view.ts';
import { onResponseFinished } from './request-memory.ts';
import type { SharedResources } from './response-body.ts';
import { afterLogin } from './socket-logins.ts';
import { enableReadAhead } from './socket-read-ahead.ts';

/** Maximum number of requests that run behind the request whose response is being sent. */
export const RUNNING_MAX = 16;
export const WAITING_MAX = 1_024;
/** Memory used by a waiting request, in addition to its path and headers. */
const REQUEST_BYTES = 8 * 1024;

interface PipeliningOptions extends SharedResources {
  readonly view: NodeView;
  readonly log: Log;
}

interface Backlog {
  running: number;
  readonly waiting: (() => void)[];
}

/**
 * Limits pipelining. Call it before adding other hooks, so that a flood is cut off during parsing.
 */
export function limitPipelining(app: FastifyInstance, options: PipeliningOptions): void {
  const { log, memory, slices, view } = options;
  const backlogs = new WeakMap<Socket, Backlog>();
  const disconnect = (socket: Socket, why: string) => {
    log.warn('long-pipeline-closed', { remoteAddress: socket.remoteAddress, why });
    socket.destroy();
  };
  const addBacklog = (socket: Socket): Backlog => {
    const { spools, info } = view.resp;
    const onFailure = (reason: string) => disconnect(socket, reason);
    // As on the Redis port, a client must log in before it may use the disk.
    afterLogin(socket, () => {
      info.clock.atTickEnd(() => enableReadAhead(socket, { spools, clock: info.clock, onFailure }));
    });
    const backlog = { running: 0, waiting: [] };
    backlogs.set(socket, backlog);
    return backlog;
  };
  app.addHook('onRequest', ({ raw: { socket, rawHeaders }, url }, reply, done) => {
    // A response has no socket while it is queued behind another response.
    if (reply.raw.socket !== null) return done();
    if (socket.destroyed) return;
    const backlog = backlogs.get(socket) ?? addBacklog(socket);
    const start = () => {
      if (socket.destroyed) return;
      onResponseFinished(reply, () => {
        const next = backlog.waiting.shift();
        if (next === undefined) backlog.running -= 1;
        else void Promise.resolve(slices.next()).then(next);
      });
      done();
    };
    if (backlog.running < RUNNING_MAX) {
      backlog.running += 1;
      return start();
    }
    const bytes = rawHeaders.reduce((sum, { length }) => sum + length, REQUEST_BYTES + url.length);
    const hasRoom = backlog.waiting.length < WAITING_MAX && memory.tryReserve(reply, bytes);
    if (hasRoom) backlog.waiting.push(start);
    else disconnect(socket, `${backlog.waiting.length} HTTP requests wait for earlier responses`);
  });
}
