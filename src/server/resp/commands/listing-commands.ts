// KV.KEYSPACES and KV.SCAN list the contents of a cluster, for transactions that copy all of it.
//
//   KV.KEYSPACES                              → [number, name, keys] of each keyspace, and then
//                                               `preset active-active` and `ttl MS` if it has them
//   KV.SCAN cursor [COUNT n] [MATCH pattern] [SLOTS from to]
//                                             → the next cursor and some keys, as SCAN
//
// Unlike SCAN and DBSIZE, these commands cover the whole cluster regardless of the `redirect`
// setting. With SLOTS, several connections can share the work of a copy. A copy must not lack keys
// unnoticed, so the command then fails at a key that the user may not see, instead of skipping it.

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { integer64 } from '../../../base/integer64.ts';
import { startOfSlot } from '../../../cluster/keyspace/listing/key-positions.ts';
import { databaseOf } from '../../../dynamo/protocol/keyspace.ts';
import { findReplicaPattern, findVisibility } from '../../../redis/commands/access/visible-keys.ts';
import { NO_KEYS } from '../../../redis/commands/command.ts';
import { parseCursor } from '../../../redis/commands/element-scan.ts';
import { onlySlotOf } from '../../../redis/commands/keys/pattern-slot.ts';
import { readFailedReply, SYNTAX_ERROR } from '../../../redis/commands/replies/error-replies.ts';
import { error, type Reply } from '../../../redis/commands/replies/reply.ts';
import { KEYLESS } from '../../../redis/commands/trait-families.ts';
import { serverCommands } from '../../../redis/server-state/client-call.ts';
import { COUNT_MAX, keySelector } from './scan-commands.ts';
import { issueCursor, resolveCursor } from './scan-cursor.ts';

const COUNT_DEFAULT = 1_000;
const CATEGORIES = '@keyspace @read @slow';
const HIDDEN_KEYS = error(
  'NOPERM the keyspace has keys that this user may not access, so a copy would be incomplete ' +
    '(Use a user with the right to all keys.)',
);

export const LISTING_COMMANDS = serverCommands('kvorum', [
  {
    name: 'kv.keyspaces',
    arity: 1,
    flags: 'readonly',
    keys: NO_KEYS,
    traits: {
      ...KEYLESS,
      inTransaction: 'refused',
      inScript: 'unsupported',
      redisEquivalent: 'dbsize',
      crossesKeyspaces: true,
    },
    categories: CATEGORIES,
    summary: 'Lists the keyspaces with their number, name and cluster-wide key count.',
    since: '0.2.0',
    async run({ session, store }) {
      const allowed = store.keyspaces.filter((keyspace) => {
        const use = { command: 'kv.keyspaces', keyspaces: [databaseOf(keyspace)] };
        return session.account.rights.denial(use) === undefined;
      });
      const listed = allowed.map(async (each): Promise<Reply> => {
        const keys = await store.countKeys(each.number);
        const row: Reply[] = [databaseOf(each), Buffer.from(each.name), keys];
        if (each.isActiveActive) row.push('preset', 'active-active');
        if (each.ttlMs !== 0) row.push('ttl', each.ttlMs);
        return row;
      });
      return await Promise.all(listed);
    },
  },
  {
    name: 'kv.scan',
    arity: -2,
    flags: 'readonly',
    keys: NO_KEYS,
    traits: {
      ...KEYLESS,
      // It must see the earlier writes, but an export runs several scans side by side.
      order: 'observer',
      inTransaction: 'refused',
      inScript: 'unsupported',
      wholeKeyspaces: 'selected',
      listsKeys: true,
      redirectHint: 'lists-keys',
      redisEquivalent: 'scan',
    },
    categories: CATEGORIES,
    syntax: 'cursor [COUNT count] [MATCH pattern] [SLOTS first last]',
    summary: 'Lists the keys of the whole cluster, or of a slot range, page by page.',
    since: '0.2.0',
    async run(call) {
      const { args, keyspace, store } = call;
      const cursor = parseCursor(args[1] as Buffer);
      if (cursor === undefined) return error('ERR invalid cursor');
      const options = parseScanOptions(args.slice(2));
      if (options === undefined) return SYNTAX_ERROR;
      const { count, first, last } = options;
      const select = keySelector(call, options.pattern);
      const pattern = findReplicaPattern(call, options.pattern);
      const position = await resolveCursor(call, cursor);
      if (position === undefined || position.slot > last) return ['0', []];
      const from = position.slot < first ? startOfSlot(first) : position;
      const page = await store.listKeys({ keyspace, from, lastSlot: last, count, pattern });
      if (page.kind === 'no-answer') return readFailedReply(page);
      const isVisible = options.hasSlots ? findVisibility(call) : undefined;
      if (isVisible !== undefined && !page.keys.every(isVisible)) return HIDDEN_KEYS;
      return [issueCursor(call, page.next, cursor), await select(page.keys)];
    },
  },
]);

interface Options {
  readonly count: number;
  readonly pattern: Buffer | undefined;
  readonly first: Slot;
  readonly last: Slot;
  readonly hasSlots: boolean;
}

/** Parses the options of KV.SCAN. Returns undefined if they are invalid. */
function parseScanOptions(words: readonly Buffer[]): Options | undefined {
  let count = COUNT_DEFAULT;
  let pattern: Buffer | undefined;
  let slots: readonly [number, number] | undefined;
  for (let at = 0; at < words.length;) {
    const option = (words[at] as Buffer).toString('latin1').toLowerCase();
    const [first, second] = words.slice(at + 1, at + 3).map((word) => Number(integer64(word)));
    if (option === 'count' && first !== undefined && first >= 1) {
      count = Math.min(first, COUNT_MAX);
      at += 2;
    } else if (option === 'match' && words[at + 1] !== undefined) {
      pattern = words[at + 1];
      at += 2;
    } else if (option === 'slots' && areSlots(first, second)) {
      slots = [first as number, second as number];
      at += 3;
    } else return undefined;
  }
  const only = pattern && onlySlotOf(pattern);
  const [from, to] = slots ?? [only ?? 0, only ?? SLOT_COUNT - 1];
  return { count, pattern, first: from as Slot, last: to as Slot, hasSlots: slots !== undefined };
}

function areSlots(first = -1, last = -1): boolean {
  return first >= 0 && first <= last && last < SLOT_COUNT;
}
