import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { expectCode, mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import type { Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { NO_DIGEST } from '../slot-reads/slot-part.ts';
import { BACKUP_CURSOR, BACKUP_PORTION, BACKUP_PORTION_REQUEST } from './backup-messages.ts';

async function checkBody<Body>(
  codec: { encode(body: Body): Buffer; decode(bytes: Buffer): Body },
  body: NoInfer<Body>,
) {
  deepEqual(codec.decode(codec.encode(body)), body);
  await fc.assert(
    fc.property(mutants([codec.encode(body)]), (bytes) => {
      try {
        codec.decode(bytes);
      } catch (error) {
        expectCode(error, ['BAD_BYTES']);
      }
    }),
  );
}

test('the bodies read back unchanged, and damaged bodies get BAD_BYTES', async () => {
  const slot = 7 as Slot;
  const after = Buffer.from('key');
  const source = { members: [0, 2, 300], isMerged: true };
  const position = { run: 2 ** 40, sequence: 9, epoch: 2, watermark: Buffer.of(0) };
  const base = {
    positions: [{ member: 2, position }],
    sources: [source, undefined, { ...source, isMerged: false }, { ...source }],
  };
  const part = { slot, after, isLast: true, keys: 3, digest: NO_DIGEST, items: after };
  await checkBody(BACKUP_CURSOR, base);
  await checkBody(BACKUP_PORTION_REQUEST, {
    base,
    slots: SlotSet.of([slot]),
    resume: { after, isDelta: true },
  });
  await checkBody(BACKUP_PORTION, {
    parts: [{ part, isDelta: true, source }],
    next: { slot, after },
  });
});

test('the chunks of a portion have its bytes, and do not copy large items', () => {
  const source = { members: [0], isMerged: false };
  const parts = [10, 50_000, 0, 9_000, 9_000].map((length, slot) => {
    const head = { slot: slot as Slot, after: undefined, isLast: true, keys: 1, digest: NO_DIGEST };
    return { part: { ...head, items: Buffer.alloc(length, slot) }, isDelta: false, source };
  });
  const portion = { parts, next: undefined };
  const chunks = BACKUP_PORTION.encodeChunks(portion);
  deepEqual(Buffer.concat(chunks), BACKUP_PORTION.encode(portion));
  const isShared = ({ buffer }: Buffer) => parts.some(({ part }) => part.items.buffer === buffer);
  deepEqual(
    chunks.filter(isShared).map(({ length }) => length),
    [50_000, 9_000, 9_000],
  );
});
