// The messages with which a primary gets and loses the right to answer reads alone
// (replication/register/lease-rules.ts). They may be lost, late or duplicated.

import { BOOLEAN } from '../calls/call-codecs.ts';
import { record, U32, VARINT } from '../field-codec.ts';
import { GROUP, type GroupId } from '../group-id.ts';

/** Asks another primary of the group for a grant, or for its renewal. Reply: `lease-decided`. */
export interface GrantRequest {
  readonly kind: 'request-lease';
  readonly group: GroupId;
  /** Tells the sender's leases apart, so that a late message does not affect a later lease. */
  readonly id: number;
  readonly epoch: number;
  readonly isRenewal: boolean;
  /** The reads that the sender gets for the group in a second. */
  readonly reads: number;
}

/** Tells a grantor that the sender has stopped using a lease. Reply: `lease-ended`. */
export interface ReleaseRequest {
  readonly kind: 'release-lease';
  readonly group: GroupId;
  readonly id: number;
}

/** Ends the receiver's lease of the group, and its request for a lease. Reply: `lease-ended`. */
export interface RevokeRequest {
  readonly kind: 'revoke-lease';
  readonly group: GroupId;
}

export type LeaseRequest = GrantRequest | ReleaseRequest | RevokeRequest;

export type LeaseReply =
  | { readonly kind: 'lease-decided'; readonly isGranted: boolean }
  | { readonly kind: 'lease-ended' };

export function isLeaseRequest(request: { readonly kind: string }): request is LeaseRequest {
  return (
    request.kind === 'request-lease' ||
    request.kind === 'release-lease' ||
    request.kind === 'revoke-lease'
  );
}

export const GRANT_REQUEST = record<Omit<GrantRequest, 'kind'>>({
  group: GROUP,
  id: U32,
  epoch: VARINT,
  isRenewal: BOOLEAN,
  reads: VARINT,
});
export const RELEASE_REQUEST = record<Omit<ReleaseRequest, 'kind'>>({ group: GROUP, id: U32 });
export const REVOKE_REQUEST = record<Omit<RevokeRequest, 'kind'>>({ group: GROUP });
export const LEASE_DECISION = record({ isGranted: BOOLEAN });
