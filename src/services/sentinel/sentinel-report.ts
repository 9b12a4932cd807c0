// What the sentinel of a node tells the other nodes. It travels in an `ask-server` message, and the
// response is the report of the receiver.
//
//   u8 90 │ bytes node id │ u8 1 if ready │ varint failover epoch
//         │ varint shared port │ varint Sentinel port │ varint replica port     0 if there is none
//         │ (bytes master name)*

import { ByteReader, ByteWriter, badBytes } from '../../base/bytes.ts';
import type { NodeId } from '../../base/ids.ts';

export const SENTINEL_REPORT = 90;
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

export function encodeReport(report: SentinelReport): Buffer {
  const { shared, sentinel, replica } = report.ports;
  const w = new ByteWriter();
  w.u8(SENTINEL_REPORT);
  w.bytes(Buffer.from(report.sender, 'latin1'));
  w.u8(Number(report.isReady));
  w.varint(report.failoverEpoch);
  for (const port of [shared, sentinel, replica]) w.varint(port ?? 0);
  for (const name of report.names) w.bytes(Buffer.from(name, 'latin1'));
  return w.view();
}

/** Throws BAD_BYTES. */
export function decodeReport(bytes: Buffer): SentinelReport {
  const r = new ByteReader(bytes);
  if (r.u8() !== SENTINEL_REPORT) throw badBytes('not the report of a sentinel');
  const sender = r.bytes().toString('latin1') as NodeId;
  const isReady = r.u8() === 1;
  const failoverEpoch = r.varint();
  const ports = { shared: readPort(r), sentinel: readPort(r), replica: readPort(r) };
  const names: string[] = [];
  while (r.left > 0) names.push(r.bytes().toString('latin1'));
  return { sender, isReady, failoverEpoch, ports, names };
}

function readPort(r: ByteReader): number | undefined {
  const port = r.varint();
  if (port > PORT_MAX) throw badBytes(`port ${port} in the report of a sentinel`);
  return port === 0 ? undefined : port;
}
