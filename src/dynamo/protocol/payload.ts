// A transaction or its result, which the log carries without looking into it. Between a client and
// a leader on the same node, it stays the object that the server has made. It is encoded only for
// another node or for an entry, and is then received as bytes.

export type Payload = Buffer | Encodable;

export interface Encodable {
  /** The approximate size of the encoding in bytes. */
  readonly length: number;
  encode(): Buffer;
  /** Whether a result names the positions of its writes, which may be provisional. */
  readonly hasPositions?: boolean;
  /** Returns such a result with the final positions. */
  renumber?(finalOf: (position: number) => number): Encodable;
}

export function encodePayload(payload: Payload): Buffer {
  return payload instanceof Uint8Array ? payload : payload.encode();
}
