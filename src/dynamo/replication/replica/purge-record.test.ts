import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { actorOf } from '../../causality/dot.ts';
import { PURGE_KEYSPACE } from '../../protocol/keyspace.ts';
import {
  flagPut,
  flagRemoval,
  keyspaceWatermarkPut,
  readPurgeRecord,
  watermarkPut,
} from './purge-watermarks.ts';

const at = { keyspace: 1 as KeyspaceNumber, slot: 7 as Slot };
const watermark = [{ actor: actorOf(5, 3), counter: 42, isClosed: true }] as const;

test('purge records are read back unchanged', () => {
  const kept = watermarkPut(at, watermark, true);
  deepEqual(readPurgeRecord({ ...kept, sequence: 1 }), { kind: 'watermark', ...at, watermark });
  const all = keyspaceWatermarkPut(at.keyspace, watermark, true);
  const slot = 0;
  const { keyspace } = at;
  const expected = { kind: 'keyspace-watermark', keyspace, slot, watermark };
  deepEqual(readPurgeRecord({ ...all, sequence: 1 }), expected);
  const flag = flagPut(at, 1_800_000_000_000);
  const sinceMs = 1_800_000_000_000;
  deepEqual(readPurgeRecord({ ...flag, sequence: 1 }), { kind: 'flag', ...at, sinceMs });
  deepEqual([flag.key, flag.growth], [flagRemoval(at).key, -flagRemoval(at).growth]);
});

test('purge records are stored in their documented format', () => {
  const hex = ({ keyspace, key, value }: ReturnType<typeof flagPut>) => {
    equal(keyspace, PURGE_KEYSPACE);
    return `${key.toString('hex')} ${value.toString('hex')}`;
  };
  equal(hex(watermarkPut(at, watermark, false)), '0001 0185808001032a');
  equal(hex(flagPut(at, Date.UTC(2027, 0, 15, 8))), '0101 80a0f1c2b134');
  equal(hex(keyspaceWatermarkPut(at.keyspace, watermark, true)), '0201 0185808001032a');
});

test('records of other components or later releases are skipped', () => {
  for (const key of ['0301', '04', '05', 'ff', 'ff0102']) {
    const entry = { ...flagPut(at, 1), key: Buffer.from(key, 'hex'), sequence: 1 };
    equal(readPurgeRecord(entry), undefined);
  }
});

test('a purge record with an overlong key throws BAD_BYTES', () => {
  const entry = { ...flagPut(at, 1), key: Buffer.from([1, 1, 1]), sequence: 1 };
  throws(
    () => readPurgeRecord(entry),
    (error) => hasCode(error, 'BAD_BYTES'),
  );
});
