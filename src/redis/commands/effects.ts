// What a command does besides changing keys. Outside of a transaction the server performs these
// effects at once. In a transaction they are recorded in a journal (transactions/journal.ts).

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { LiveValue, WriteOk } from '../../dynamo/protocol/request.ts';
import type { Denial } from '../../parts/access/rights.ts';
import type { EventSink } from './keyspace-events.ts';

export interface Effects {
  readonly events: EventSink;
  readonly hits: HitCounts;
  /** Called before a read that is tracked. */
  beforeRead(call: AccessingCall, key: Buffer): void;
  afterRead(call: AccessingCall, key: Buffer, value: LiveValue | undefined): void;
  afterWrite(call: AccessingCall, key: Buffer, outcome: WriteOk): void;
  /** Records a missing permission for ACL LOG. */
  recordDenial(reason: Denial['kind'], context: DeniedIn | undefined, object: string): void;
}

/** The part of a call that its effects depend on. */
export interface AccessingCall {
  readonly keyspace: KeyspaceNumber;
  readonly isTracked: boolean;
  readonly keys: { nowMs(): number };
}

export interface HitCounts {
  keyspaceHits: number;
  keyspaceMisses: number;
}

/** Whether a command was sent by itself, after MULTI, or by a script. */
export type DeniedIn = 'toplevel' | 'multi' | 'lua';

/** Returns the time until a value expires, which is at least 1 ms; 0 if it never does. */
export function timeToLiveMs({ keys }: AccessingCall, value: LiveValue | undefined): number {
  const expiresAt = value?.expiresAt ?? 0;
  return expiresAt === 0 ? 0 : Math.max(1, Math.ceil(expiresAt - keys.nowMs()));
}
