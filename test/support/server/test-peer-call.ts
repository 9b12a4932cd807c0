// Makes a call between servers without a network.

import { ok } from 'node:assert/strict';
import type { ServerLink } from '../../../src/cluster/node/server-link.ts';
import type { PeerRequest } from '../../../src/dynamo/protocol/calls/peer-call.ts';

/** Passes a request to a synchronous handler of the link, and returns the decoded response. */
export function callLink<Response>(link: ServerLink, { bytes, call }: PeerRequest<Response>) {
  const response = call.decodeResponse(link.respond(bytes) as Buffer);
  ok(response !== undefined, 'the response is well-formed');
  return response;
}
