// Applies the write requests of Kvorum's handlers to the keys of an append-only file. A server logs
// the deletion of each expired key, so no key expires in a replay.

import type { CollectionType } from '../../../../base/data-types.ts';
import type { Change, WriteRequest } from '../../../../dynamo/protocol/request.ts';
import { typeOfValue } from '../../../../parts/datatypes/envelope.ts';
import { parseReplacement } from '../../../../parts/datatypes/strings/comparisons.ts';
import { type Edit, evaluateEdit } from '../../../../parts/datatypes/strings/edit.ts';
import { LONG_VALUE, VALUE_BYTES_MAX } from '../../entries/entry.ts';
import { GrowingBytes, type Replayed, type ReplayedKeys } from './replayed-keys.ts';

const EMPTY = Buffer.alloc(0);

/** Returns whether the key has changed. */
export function applyWrite(keys: ReplayedKeys, { change, condition, key }: WriteRequest): boolean {
  if (condition === 'absent' && certainValue(keys, key) !== undefined) return false;
  if (condition === 'present' && keys.get(key) === undefined) return false;
  if (change.kind === 'edit') return applyEdit(keys, key, change);
  if (change.kind === 'put') {
    put(keys, key, change);
    return true;
  }
  const old = keys.get(key);
  if (old === undefined) return false;
  if (change.kind === 'delete') keys.delete(key);
  else keys.putEdited(key, { ...old, expiresAt: change.expiresAt });
  return true;
}

/**
 * Returns the value of a key, unless it is an unsupported collection that may have become empty.
 */
export function certainValue(keys: ReplayedKeys, key: Buffer): Replayed | undefined {
  const value = keys.get(key);
  return value !== undefined && 'misfit' in value && value.mayBeEmpty ? undefined : value;
}

export function stringValue(value: Buffer, expiresAt: number): Replayed {
  if (value.length > VALUE_BYTES_MAX) return { misfit: LONG_VALUE, expiresAt };
  return { bytes: new GrowingBytes(value), expiresAt };
}

function put(keys: ReplayedKeys, key: Buffer, change: Extract<Change, { kind: 'put' }>): void {
  const { expiresAt: expiry, isCollection, value } = change;
  const kept = expiry === 'keep' ? certainValue(keys, key)?.expiresAt : undefined;
  const expiresAt = typeof expiry === 'number' ? expiry : (kept ?? 0);
  if (isCollection) {
    keys.set(key, { type: typeOfValue(change) as CollectionType, envelope: value, expiresAt });
  } else if (expiry === 'keep') keys.putEdited(key, stringValue(value, expiresAt));
  else keys.set(key, stringValue(value, expiresAt));
}

function applyEdit(keys: ReplayedKeys, key: Buffer, edit: Edit): boolean {
  if (edit.name === 'expiry') return changeExpiry(keys, key, edit);
  if (edit.name !== 'set-if') return changeBytes(keys, key, edit);
  // The comparison held, or the command would not have been logged. Its value may be unknown here.
  const next = parseReplacement(edit.words);
  if (next === undefined) return false;
  put(keys, key, { kind: 'put', value: next.make(), expiresAt: next.expiresAt ?? 'keep' });
  return true;
}

function changeExpiry(keys: ReplayedKeys, key: Buffer, edit: Edit): boolean {
  const old = keys.get(key);
  if (old === undefined) return false;
  const { next } = evaluateEdit(edit, { value: EMPTY, expiresAt: old.expiresAt });
  if (next === 'deleted') keys.delete(key);
  else if (next !== undefined) keys.putEdited(key, { ...old, expiresAt: next.expiresAt as number });
  return next !== undefined;
}

function changeBytes(keys: ReplayedKeys, key: Buffer, edit: Edit): boolean {
  const found = keys.get(key);
  // No edit shortens a long string, so its bytes are not needed again.
  if (found !== undefined && 'misfit' in found && found.misfit === LONG_VALUE) return false;
  // The command has not failed with WRONGTYPE, so a collection must have become empty.
  const old = found !== undefined && 'bytes' in found ? found : undefined;
  const expiresAt = old?.expiresAt ?? 0;
  const { next } = evaluateEdit(edit, old && { value: old.bytes.view, expiresAt });
  if (typeof next !== 'object') return false;
  if (next.length > VALUE_BYTES_MAX) keys.set(key, { misfit: LONG_VALUE, expiresAt });
  else if (old === undefined || next.patch === undefined) {
    keys.putEdited(key, stringValue(next.make(), expiresAt));
  } else {
    old.bytes.grow(next.length);
    next.patch(old.bytes.view);
    keys.putEdited(key, old);
  }
  return true;
}
