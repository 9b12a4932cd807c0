// Builds the object that a write leaves in an active-active keyspace, with or without the log. The
// command has already computed the new value, which is stored as it is. This file updates the table
// (causality/entry-table.ts) so that the same value can be derived from it.
//
//   write                     removes                          raises
//   SET, RENAME, a lock       all entries                      the floor
//   DEL                       all entries                      the time of the delete
//   an element                the entries of its name
//   an increment              its actor's earlier total
//   an expiry change          nothing
//
// Each write also replaces the versions, and removes the hidden entries of other types and
// of passed expiries. A write that finds the key expired first deletes it, as of the time of the
// expiry.

import { assert } from '../../base/assert.ts';
import { toByteString } from '../../base/byte-strings.ts';
import { hasExpired } from '../../base/expiry.ts';
import type { Effect, ElementChange, ElementChanges } from '../../base/write-effect.ts';
import { elementCountOf, elementOf, elementsOf } from '../../parts/datatypes/elements.ts';
import type { Dot } from '../causality/dot.ts';
import type { Content, EntryTable, EntryType, Item, Version } from '../causality/entry-table.ts';
import { encodeTable, type PartialTable } from '../causality/entry-table-format.ts';
import { mayBeStub } from '../causality/expired-values.ts';
import type { HybridTime } from '../causality/hybrid-clock.ts';
import { fromMillis } from '../causality/hybrid-clock.ts';
import { LOG } from '../causality/position.ts';
import { withoutCut } from '../causality/pruning.ts';
import { latestOf, writeSibling } from '../causality/siblings.ts';
import type { Sibling, StoredObject } from '../causality/stored-object.ts';
import { covers, withDot } from '../causality/version-vector.ts';
import { mayHavePassed, withPassedExpiries } from './passed-expiries.ts';
import {
  contentOf,
  type Expiry,
  expiryOf,
  type Floors,
  floorsOf,
  isLogged,
  typeOfContent,
} from './shown-value.ts';
import { entriesOf, entryTypeOf, tableOf } from './sibling-tables.ts';
import { TableEditor } from './table-editor.ts';

const NO_ITEMS: EntryTable = { versions: [], entries: [], resets: [] };

export interface ActiveWrite
  extends Pick<Sibling, 'expiresAt' | 'isCollection' | 'isTombstone' | 'value'> {
  readonly effect?: Effect | undefined;
  /** Without these and without an effect, the write replaces or deletes the whole value. */
  readonly changes?: ElementChanges | undefined;
}

export interface WriteMoment {
  readonly dot: Dot;
  /** The write gets a later time if the object has one. */
  readonly time: HybridTime;
  /** The cluster time at which the write was decided. */
  readonly nowMs: number;
}

/** What a write finds. A key that has expired has the content `nothing`. */
interface Found extends Floors {
  readonly content: Content;
  readonly expiry: Expiry;
  readonly value: Buffer | undefined;
}

/** Whether only the log may delete this value or change its expiry. Throws BAD_BYTES. */
export function needsLog(sibling: Sibling): boolean {
  if (sibling.isTombstone || entryTypeOf(sibling) !== 'string') return false;
  if (sibling.isCollection) return true;
  if (sibling.table === undefined) return sibling.dot.actor === LOG;
  return contentOf(withPassedExpiries(tableOf(sibling)).entries) === 'logged';
}

/**
 * Gives a loaded hash, set or sorted set the table that it implies. Otherwise it could become a
 * stub (causality/expired-values.ts), although a concurrent write extends its life.
 */
export function withTable(sibling: Sibling): Sibling {
  if (sibling.table !== undefined || entryTypeOf(sibling) === 'string') return sibling;
  return { ...sibling, table: encodeTable(tableOf(sibling), sibling.time) };
}

/** Returns the successor of `known`. Throws BAD_BYTES. */
export function writeActive(
  known: StoredObject,
  write: ActiveWrite,
  moment: WriteMoment,
): StoredObject {
  const { dot, nowMs } = moment;
  assert(!covers(known.context, dot), 'the dot of a write is fresh');
  const before = latestOf(known);
  const endTime = before && hasExpired(before.expiresAt, nowMs) ? fromMillis(before.expiresAt) : 0;
  // With a clock that lags, the write could precede the expiry that it has found. Another write
  // that finds the same expiry would then erase it.
  const time = Math.max(moment.time, (before?.time ?? 0) + 1, endTime);
  const item = { actor: dot.actor, counter: dot.counter, time };
  const changes = changesByName(write.changes);
  const table = before === undefined ? NO_ITEMS : readTable(before, [...changes.keys()].sort());
  const current = withPassedExpiries(table);
  const found = findState(current, before, endTime);
  const editor = new TableEditor(table, { item, readAll: () => tableOf(before!).entries });
  if (current !== table) editor.keepEntries(new Set(current.entries));
  const state = edit(editor, { write, changes, found });
  const { entries, resets, skipped } = editor.finish({ wasDead: found.content === 'nothing' });
  const { expiresAt, isCollection, isTombstone, value } = write;
  const sibling = { dot, time, expiresAt, isTombstone, value, isCollection };
  // An expiring lock needs a table. As a stub, it could not tell which writes follow its end.
  const isImplied =
    state.floor === item &&
    entries[0]?.type === 'string' &&
    (expiresAt === 0 || !isLogged(entries[0]));
  if (isImplied && resets.length === 0) return writeSibling(known, known.context, sibling);
  const content = skipped?.type ?? contentOf(entries);
  const version = versionOf(item, state, { content, mayBeStub: isImplied && mayBeStub(write) });
  const encoded = encodeTable({ versions: [version], entries, resets, skipped }, time);
  const siblings = [{ dot, time, expiresAt, isTombstone, value, isCollection, table: encoded }];
  return { context: withDot(withoutCut(known.context), dot), siblings };
}

/** Decodes the entries of `names`, or all entries if a passed expiry may hide some of them. */
function readTable(sibling: Sibling, names: readonly string[]): PartialTable {
  const table = tableOf(sibling, names);
  return table.skipped !== undefined && mayHavePassed(table.versions) ? tableOf(sibling) : table;
}

function versionOf(
  { actor, counter, time }: Item,
  state: KeyState,
  { content, mayBeStub }: Pick<Version, 'content' | 'mayBeStub'>,
): Version {
  const { deleteTime, expiresAt, expiryTime, firstExpiryTime, floor } = state;
  return {
    actor,
    counter,
    time,
    content,
    floor,
    deleteTime,
    expiryTime,
    firstExpiryTime,
    expiresAt,
    mayBeStub,
  };
}

/** `endTime` is the time of the expiry if that has passed, and otherwise 0. */
function findState(table: PartialTable, sibling: Sibling | undefined, endTime: HybridTime): Found {
  const { deleteTime, floor } = floorsOf(table.versions);
  const content = table.skipped?.type ?? contentOf(table.entries);
  const expiry = expiryOf(table, content);
  if (content !== 'nothing' && endTime === 0) {
    return { floor, deleteTime, content, expiry, value: sibling?.value };
  }
  // A new value has no expiry. That overrules the old setting, which concurrent writes carry on,
  // but no later setting, such as that of a node which begins the same counter.
  const afterSetting = expiry.expiryTime === 0 ? 0 : expiry.expiryTime + 1;
  return {
    floor,
    deleteTime: Math.max(deleteTime, endTime),
    content: 'nothing',
    expiry: { expiryTime: Math.max(deleteTime, afterSetting), firstExpiryTime: 0, expiresAt: 0 },
    value: undefined,
  };
}

type KeyState = Floors & Expiry;

interface Step {
  readonly write: ActiveWrite;
  readonly changes: ReadonlyMap<string, ElementChange>;
  readonly found: Found;
}

/** Returns the last change of each name. An increment after another change counts as a write. */
function changesByName(changes: ElementChanges | undefined): Step['changes'] {
  const byName = new Map<string, ElementChange>();
  for (const change of changes?.elements ?? []) {
    const name = toByteString(change.name);
    const earlier = byName.get(name)?.kind ?? 'incremented';
    const isWrite = change.kind === 'incremented' && earlier !== 'incremented';
    byName.set(name, isWrite ? { ...change, kind: 'written' } : change);
  }
  return byName;
}

/** Applies the write to the entries, and returns the rest of the new state. */
function edit(editor: TableEditor, step: Step): KeyState {
  const { found, write } = step;
  const { changes, expiresAt } = write;
  const { item } = editor;
  const { deleteTime, expiry, floor } = found;
  if (write.isTombstone) {
    editor.removeAll();
    const isDelete = changes === undefined || changes.isCleared;
    return { ...expiry, floor, deleteTime: isDelete ? item.time : deleteTime, expiresAt: 0 };
  }
  const type = entryTypeOf(write);
  const isSetting = write.effect === 'expire' || expiresAt !== expiry.expiresAt;
  const expiryTime = isSetting ? item.time : expiry.expiryTime;
  if (editInPlace(editor, step, type)) {
    const firstExpiryTime = expiry.firstExpiryTime || (expiryTime === 0 ? 0 : item.time);
    return { floor, deleteTime, expiryTime, firstExpiryTime, expiresAt };
  }
  editor.replaceAll(entriesOf(write, item));
  // A transaction that deletes a collection and fills it again must spare a lock, as a DEL does.
  return changes?.isCleared && type !== 'string'
    ? { floor, deleteTime: item.time, expiryTime: item.time, firstExpiryTime: item.time, expiresAt }
    : { floor: item, deleteTime: 0, expiryTime: item.time, firstExpiryTime: item.time, expiresAt };
}

/** Returns false, and changes nothing, if the write replaces the whole value instead. */
function editInPlace(editor: TableEditor, step: Step, type: EntryType): boolean {
  const { found, write } = step;
  const { changes, effect = 'replace', isCollection, value } = write;
  const isNew = found.content === 'nothing';
  if (changes?.isCleared || (!isNew && typeOfContent(found.content) !== type)) return false;
  const isExpiryChange = effect === 'expire' && !isNew;
  const isIncrement = effect !== 'expire' && (effect !== 'replace' || changes !== undefined);
  const isEdit = type === 'string' ? isIncrement && !isCollection : changes !== undefined;
  if (!isExpiryChange && !isEdit) return false;
  if (isNew) editor.removeAll();
  else editor.removeOtherTypes(type);
  if (type !== 'string') {
    if (changes !== undefined) editElements(editor, step, type);
  } else if (isExpiryChange) editor.renewLoggedValue();
  else return editor.increment({ type, name: '', before: () => found.value, after: value });
  return true;
}

function editElements(editor: TableEditor, { changes, found, write }: Step, type: EntryType): void {
  for (const [name, change] of changes) {
    const after = change.kind === 'incremented' ? elementOf(write.value, change.name) : undefined;
    const before = () => found.value && elementOf(found.value, change.name);
    if (change.kind === 'removed') editor.remove(name);
    else if (after === undefined || !editor.increment({ type, name, before, after })) {
      editor.write(type, name);
    }
  }
  const count = elementCountOf(write.value);
  if (editor.countNames() === count) return;
  editor.keepNames(new Set(elementsOf(write.value).map(({ name }) => toByteString(name))));
  assert(editor.countNames() === count, 'a command reports each element that it writes');
}
