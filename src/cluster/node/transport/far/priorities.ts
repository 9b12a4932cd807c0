// Decides in which order messages cross the link to another data center.

import { CALL_KINDS } from '../../../../dynamo/protocol/calls/peer-call.ts';
import type { Request } from '../../../../dynamo/protocol/messages/messages.ts';
import type { Priority } from '../../../../dynamo/protocol/peers.ts';

/** The requests of repairs, transfers, purges, restores and backups that move many bytes. */
const BACKGROUND_KINDS: ReadonlySet<Request['kind']> = new Set([
  'compare-digests',
  'compare-range-buckets',
  'compare-ranges',
  'compare-changes',
  'offer-hints',
  'read-objects',
  'copy-slots',
  'transfer-read',
  'restore-many',
  'snapshot-scan',
  'snapshot-changes',
  'snapshot-read',
] as const);

/** Returns the priority of a request that names none, which is also the priority of its reply. */
export function priorityOf(request: Request): Priority {
  const isPiece = request.kind === 'ask-server' && request.call[0] === CALL_KINDS['load-piece'];
  return isPiece || BACKGROUND_KINDS.has(request.kind) ? 'background' : 'urgent';
}

/**
 * Whether the request and its reply pass the queues. The queues move when such a reply arrives
 * (far-connection.ts), so two nodes would otherwise wait for each other.
 */
export function bypassesQueue({ kind }: Request): boolean {
  return kind === 'read-clock';
}
