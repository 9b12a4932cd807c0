// What the sentinel of a node tells the other nodes.

import type { NodeId } from '../../../base/ids.ts';
import { BOOLEAN, LATIN1, prefixed, repeated } from '../../../dynamo/protocol/calls/call-codecs.ts';
import { CALL_KINDS, PeerCall } from '../../../dynamo/protocol/calls/peer-call.ts';
import { checked, converted, record, VARINT } from '../../../dynamo/protocol/field-codec.ts';

const PORT_MAX = 65_535;

/** The open ports of a machine that the topology does not record. */
export interface MachinePorts {
  /** The Redis port that the processes of the machine share. */
  readonly shared?: number | undefined;
  readonly sentinel?: number | undefined;
  readonly replica?: number | undefined;
}

export interface SentinelReport {
  readonly sender: NodeId;
  /** Whether the node accepts reads and writes. */
  readonly isReady: boolean;
  /** The number of the failover that made its machine the master; 0 for other machines. */
  readonly failoverEpoch: number;
  readonly ports: MachinePorts;
  /** The master names that clients have asked for, apart from the configured names. */
  readonly names: readonly string[];
}

/** The number 0 stands for a port that is not open. */
const PORT = converted<number | undefined, number>(
  checked(VARINT, (port) => port <= PORT_MAX, 'an invalid port in the report of a sentinel'),
  { encode: (port) => port ?? 0, decode: (port) => (port === 0 ? undefined : port) },
);
const REPORT = record<SentinelReport>({
  sender: converted(LATIN1, { encode: (id) => id, decode: (id) => id as NodeId }),
  isReady: BOOLEAN,
  failoverEpoch: VARINT,
  ports: record<MachinePorts>({ shared: PORT, sentinel: PORT, replica: PORT }),
  names: repeated(LATIN1),
});

/** Returns the report of the receiver. */
export const EXCHANGE_REPORTS = new PeerCall('exchange-sentinel-reports', {
  request: REPORT,
  response: prefixed(CALL_KINDS['exchange-sentinel-reports'], REPORT),
});
