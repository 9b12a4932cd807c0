// SET … IFEQ, as in Valkey 8.1 and Redis 8.4: sets a key only if it currently has the expected
// value. It is a read followed by a write on the condition that nothing was written in between, and
// is retried otherwise. So it is exact in every keyspace. With several siblings, the newest is
// compared.

import { consistentReadLevel, findKeyspaceByNumber } from '../../protocol/keyspace.ts';
import type { LiveValue, PutExpiry } from '../../protocol/request.ts';
import { KeyAccess, readErrorReply } from '../access/key-access.ts';
import type { Call } from '../call.ts';
import { isFailedWrite, writeFailedReply } from '../replies/error-replies.ts';
import { error, OK, type Reply } from '../replies/reply.ts';

/**
 * Maximum number of attempts. A retry can write only if another client wrote the same value again.
 */
const ATTEMPTS_MAX = 100;
export const TOO_BUSY = error('TRYAGAIN the key changes too often: nothing was written');

interface CompareAndSetOptions {
  readonly expected: Buffer;
  readonly expiresAt: PutExpiry;
  /** Whether to return the previous value. */
  readonly returnPrevious: boolean;
}

/** Runs SET … IFEQ, with the same replies as SET … XX. */
export async function setIfEqual(
  call: Call,
  { expected, expiresAt, returnPrevious }: CompareAndSetOptions,
): Promise<Reply> {
  const [, key, value] = call.args as readonly [Buffer, Buffer, Buffer];
  const keys = new KeyAccess(call);
  const r = consistentReadLevel(
    findKeyspaceByNumber(call.environment.node.keyspaces, call.keyspace),
  );
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const read = await keys.read(key, { r });
    const refusal = readErrorReply(read);
    if (refusal !== undefined) return refusal;
    const previous = read.kind === 'found' ? (read.values[0] as LiveValue) : undefined;
    const reply = returnPrevious ? (previous?.value ?? null) : null;
    if (read.kind !== 'found' || !previous?.value.equals(expected)) return reply;
    const kept = expiresAt === 'keep' ? previous.expiresAt : expiresAt;
    const written = await keys.write(
      key,
      { kind: 'put', value, expiresAt: kept },
      { condition: 'unchanged', context: read.context },
    );
    if (isFailedWrite(written)) return writeFailedReply(written);
    if (written.kind === 'ok') return returnPrevious ? reply : OK;
  }
  return TOO_BUSY;
}
