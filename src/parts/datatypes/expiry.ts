// Implements PERSIST and EXPIRE with conditions, where the change depends on the previous expiry.

import { integer64 } from '../../base/integer64.ts';
import type { EditResult, ValueBefore } from './strings/edited.ts';
import { replyOnlyResult } from './strings/edited.ts';

const NEVER = 0;

/**
 * The conditions for changing the expiry of a key or a field. One without an expiry counts as one
 * that expires infinitely late.
 */
export const EXPIRY_CONDITIONS = new Map<string, (current: number, wanted: number) => boolean>([
  ['nx', (current) => current === NEVER],
  ['xx', (current) => current !== NEVER],
  ['gt', (current, wanted) => current !== NEVER && wanted > current],
  ['lt', (current, wanted) => current === NEVER || wanted < current],
]);

/**
 * Changes the expiry. The arguments are the time in milliseconds since 1970 (0 for never), then any
 * of `nx`, `xx`, `gt` and `lt`, and `past` if that time has already passed, which deletes the key.
 * Replies 1 if the expiry was changed.
 */
export function changeExpiry(
  [at, ...conditions]: readonly Buffer[],
  before: ValueBefore | undefined,
): EditResult {
  if (before === undefined) return replyOnlyResult(0);
  const { value, expiresAt } = before;
  const wanted = Number(integer64(at) ?? 0n);
  const names = conditions.map((each) => each.toString('latin1'));
  const isPast = names.includes('past');
  if (!isPast && wanted === NEVER && expiresAt === NEVER) return replyOnlyResult(0);
  const isMet = (name: string) => EXPIRY_CONDITIONS.get(name)?.(expiresAt, wanted) ?? true;
  if (!names.every(isMet)) return replyOnlyResult(0);
  if (isPast) return { answer: 1, next: 'deleted' };
  const next = { length: value.length, make: () => value, expiresAt: wanted };
  return { answer: 1, next: { ...next, effect: 'expire' } };
}
