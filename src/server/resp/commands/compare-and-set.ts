// SET … IFEQ, as in Valkey 8.1 and Redis 8.4: sets a key only if it currently has the expected
// value. It is a read followed by a write on the condition that nothing was written in between, and
// is retried otherwise. So it is exact in every keyspace. With several siblings, the newest is
// compared.

import {
  keyspaceNumbered,
  type LiveValue,
  type PutExpiry,
  sureLevel,
} from '../../../node/store.ts';
import { isUnwritten, unwritten } from '../protocol/error-replies.ts';
import { error, OK, type Reply } from '../protocol/reply.ts';
import type { Call } from '../session/command.ts';
import { KeyAccess, readRefusal } from './key-access.ts';

/**
 * Maximum number of attempts. A retry can write only if another client wrote the same value again.
 */
const ATTEMPTS_MAX = 100;
export const TOO_BUSY = error('TRYAGAIN the key changes too often: nothing was written');

interface Exchange {
  readonly expected: Buffer;
  readonly expiresAt: PutExpiry;
  /** Whether to return the previous value. */
  readonly returnPrevious: boolean;
}

/** Runs SET … IFEQ, with the same replies as SET … XX. */
export async function setIfEqual(
  call: Call,
  { expected, expiresAt, returnPrevious }: Exchange,
): Promise<Reply> {
  const [, key, value] = call.args as readonly [Buffer, Buffer, Buffer];
  const keys = new KeyAccess(call);
  const r = sureLevel(keyspaceNumbered(call.store.keyspaces, call.session.keyspace));
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const read = await keys.read(key, { r });
    const refusal = readRefusal(read);
    if (refusal !== undefined) return refusal;
    const before = read.kind === 'found' ? (read.values[0] as LiveValue) : undefined;
    const answer = returnPrevious ? (before?.value ?? null) : null;
    if (read.kind !== 'found' || !before?.value.equals(expected)) return answer;
    const kept = expiresAt === 'keep' ? before.expiresAt : expiresAt;
    const written = await keys.write(
      key,
      { kind: 'put', value, expiresAt: kept },
      { condition: 'unchanged', context: read.context },
    );
    if (isUnwritten(written)) return unwritten(written);
    if (written.kind === 'ok') return returnPrevious ? answer : OK;
  }
  return TOO_BUSY;
}
