// The contexts that a server gives to its clients and gets back from them, over either protocol.

import type { ByteSpan } from '../../base/bytes.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { Store } from '../../cluster/node/store.ts';
import { encodeContext } from '../../dynamo/causality/context.ts';
import type { VersionVector } from '../../dynamo/causality/version-vector.ts';
import { usableValueCount } from '../../dynamo/protocol/request.ts';

/** The version of a key that a read or write has shown to a client. */
export interface ShownVersion {
  readonly context: VersionVector | ByteSpan;
  /** See WriteRequest.valueCount. */
  readonly valueCount: number;
}

export function formatContext(
  { servers }: Store,
  keyspace: KeyspaceNumber,
  { context, valueCount }: ShownVersion,
): string {
  return encodeContext(context, keyspace, usableValueCount(servers, valueCount));
}
