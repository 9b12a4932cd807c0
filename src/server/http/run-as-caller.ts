// Runs a Redis command on behalf of an HTTP request, for routes that are built on a command.

import type { FastifyRequest } from 'fastify';
import { replyOf } from '../resp/protocol/error-replies.ts';
import type { Reply } from '../resp/protocol/reply.ts';
import type { NodeView } from './node-view.ts';
import { addressesOf, authenticate } from './route-rights.ts';

/** Runs a Redis command with the rights of the caller. */
export async function runAsCaller(
  request: FastifyRequest,
  view: NodeView,
  words: readonly Buffer[],
): Promise<Reply> {
  const session = view.resp.openHttpSession({
    account: await authenticate(request, view.resp.info.access),
    ...addressesOf(request),
  });
  try {
    const [reply] = await session.run([words]);
    return reply ?? replyOf('CLOSED', 'the command was not run');
  } finally {
    session.end();
  }
}
