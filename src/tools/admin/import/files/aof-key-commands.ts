// Replays the commands of an append-only file that work on whole databases, or that move whole
// values. Kvorum's handlers cannot run them, because they also apply to values of unknown content.

import { parseDumpedValue, typeOfDump } from '../../../../parts/rdb/dump.ts';
import { findOtherType, STRING_TYPE } from '../../../../parts/rdb/rdb-types.ts';
import { LONG_VALUE, VALUE_BYTES_MAX } from '../../entries/entry.ts';
import { stageDump } from '../../entries/staged-collections.ts';
import type { Handler, LoggedCommand } from './logged-command.ts';
import type { ReplayedKeys } from './replayed-keys.ts';
import { stringValue } from './replayed-writes.ts';

/** Handles conditional deletes. The condition held, or the command would not have been logged. */
const deleteFirst: Handler = ({ key }, keys) => keys.delete(key);

export const KEY_COMMANDS: Readonly<Record<string, Handler>> = {
  delex: deleteFirst,
  delifeq: deleteFirst,
  rename: (command, keys) => move(keys, command.key, { key: command.bytes(2) }),
  renamenx: (command, keys) => move(keys, command.key, { key: command.bytes(2) }),
  move: (command, keys) => move(keys, command.key, { database: command.database(2) }),
  copy(command, keys) {
    const option = command.keywords(3).indexOf('db');
    const database = option < 0 ? keys.database : command.database(3 + option + 1);
    const value = keys.get(command.key);
    if (value === undefined) return;
    const pages = 'envelope' in value && { envelope: keys.staging.copyCollection(value.envelope) };
    keys.set(command.bytes(2), { ...value, ...pages }, database);
  },
  restore,
  'restore-asking': restore,

  select(command, keys) {
    keys.database = command.database(1);
  },
  swapdb: (command, keys) => keys.swap(command.database(1), command.database(2)),
  flushdb: (_, keys) => keys.flush(keys.database),
  flushall: (_, keys) => keys.flush(),
  // A cluster node drops migrated slots with CLUSTER FLUSHSLOT (Valkey 9) or TRIMSLOTS (Redis 8.4).
  cluster(command, keys) {
    if (command.keyword(1) === 'flushslot') keys.deleteSlots([command.count(2), command.count(2)]);
    else if (command.keyword(1) !== 'syncslots') throw command.malformed();
  },
  trimslots(command, keys) {
    for (let range = 0; range < command.count(2); range++) {
      keys.deleteSlots([command.count(3 + 2 * range), command.count(4 + 2 * range)]);
    }
  },
};

function move(keys: ReplayedKeys, from: Buffer, to: { key?: Buffer; database?: string }): void {
  const value = keys.get(from);
  if (value === undefined) return;
  keys.delete(from);
  keys.set(to.key ?? from, value, to.database);
}

function restore(command: LoggedCommand, keys: ReplayedKeys): void {
  const unit = command.keywords(4).includes('absttl') ? 'pxat' : 'px';
  const expiresAt = command.count(2) === 0 ? 0 : command.expiry(2, unit);
  const dump = command.bytes(3);
  const header = typeOfDump(dump);
  if (header === undefined) throw command.malformed();
  if (header.type !== STRING_TYPE) {
    const other = findOtherType(header) ?? {
      unsupported: 'value of another type',
    };
    const value = 'type' in other ? stageDump(keys.staging, dump) : { misfit: other.unsupported };
    if (value === undefined) throw command.malformed();
    keys.set(command.key, { ...value, expiresAt });
    return;
  }
  const value = parseDumpedValue(dump, VALUE_BYTES_MAX);
  if (value === 'size') keys.set(command.key, { misfit: LONG_VALUE, expiresAt });
  else if (typeof value === 'string') throw command.malformed();
  else keys.set(command.key, stringValue(value, expiresAt));
}
