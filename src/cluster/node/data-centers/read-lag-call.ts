// The call that asks a node of another data center for its read lag (read-lag.ts).

import { LATIN1 } from '../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../dynamo/protocol/calls/peer-call.ts';
import { list, optional, record, VARINT } from '../../../dynamo/protocol/field-codec.ts';

/** The first release that answers the call. */
export const READ_LAG_RELEASE = 8;

export interface ReadLagRequest {
  /** The data center of the requester, and the numbers of its nodes that are down. */
  readonly dataCenter: string;
  readonly down: readonly number[];
}

export interface ReadLagReport {
  /** All older writes of the responder are readable. Undefined if it cannot promise any write. */
  readonly lagMs: number | undefined;
  /** The neighbours that are down. The lag covers the responder's copies of their writes. */
  readonly down: readonly number[];
}

export const MEASURE_READ_LAG = new PeerCall('measure-read-lag', {
  request: record<ReadLagRequest>({ dataCenter: LATIN1, down: list(VARINT) }),
  response: record<ReadLagReport>({ lagMs: optional(VARINT), down: list(VARINT) }),
});
