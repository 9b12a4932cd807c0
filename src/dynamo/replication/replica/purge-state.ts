// Loads the records that a node stores in the keyspace of its purge watermarks, and hands each
// record to its owner.

import type { Slot } from '../../../base/ids.ts';
import type { Entry } from '../../../parts/storage/engine.ts';
import { readableEntries } from '../../local-data/readable-entries.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import { fallbackCoordinators } from '../../protocol/fallbacks.ts';
import { PURGE_KEYSPACE } from '../../protocol/keyspace.ts';
import type { BaseContext } from './base-context.ts';
import { DeadSlots } from './expiry/dead-slots.ts';
import { ExpiringKeys } from './expiry/expiring-keys.ts';
import { FieldExpirer } from './expiry/field-expirer.ts';
import { LiveIndex } from './live-index/live-index.ts';
import { type BystandersOf, PurgeWatermarks, readPurgeRecord } from './purge-watermarks.ts';
import { RollbackDetector } from './recovery/rollback-detector.ts';
import { SyncPoints } from './sync-points.ts';

/** The purge state that a node loads at startup: its watermarks and the slots with dead data. */
export interface PurgeState {
  readonly watermarks: PurgeWatermarks;
  readonly dead: DeadSlots;
  readonly liveIndex: LiveIndex;
  readonly expiring: ExpiringKeys;
  readonly fieldExpirer: FieldExpirer;
  /** The disk states are stored in the keyspace of the purge records. */
  readonly rollback: RollbackDetector;
  readonly syncPoints: SyncPoints;
  /** The slots for which some of this state is unreadable. */
  readonly unreadable: ReadonlySet<Slot>;
}

/** Receives the records of the keyspace at startup, and ignores the records of other owners. */
export interface RecordOwner {
  load(entry: Entry): void;
}

const NO_MEMBERS: readonly number[] = [];

/**
 * Loads the purge state. Must be called once, before anything is read or written. Rejects with the
 * errors of Engine.scan.
 */
export async function loadPurgeState(context: BaseContext, logs: RecordOwner): Promise<PurgeState> {
  const { engine } = context;
  const unreadable = new Set<Slot>();
  const watermarks = new PurgeWatermarks(engine, bystandersOf(context), unreadable);
  const dead = new DeadSlots(context);
  const fieldExpirer = new FieldExpirer(context);
  const rollback = new RollbackDetector(context);
  const syncPoints = new SyncPoints(context, rollback);
  const owners = [fieldExpirer, logs, rollback, syncPoints];
  for await (const entry of readableEntries(engine, PURGE_KEYSPACE, unreadable)) {
    const record = readPurgeRecord(entry);
    if (record === undefined) for (const owner of owners) owner.load(entry);
    else if (record.kind === 'watermark') watermarks.load(record, record.watermark);
    else if (record.kind === 'flag') dead.load(record, record.sinceMs);
    else watermarks.loadKeyspace(record.keyspace, record.watermark);
  }
  for (const at of listSlotsWithLostFlags(context, unreadable)) {
    if (dead.at(at) === undefined) dead.load(at, context.clock.wallMs());
    fieldExpirer.loadFlag(at);
  }
  const expiring = new ExpiringKeys(context, dead);
  const liveIndex = new LiveIndex(context);
  return { watermarks, dead, liveIndex, expiring, fieldExpirer, rollback, syncPoints, unreadable };
}

/**
 * Lists the slots with keys whose flags a damaged file may have held. Any of these keys may expire,
 * so the slots count as flagged, and the repair of the file stores their flags again.
 */
function* listSlotsWithLostFlags(
  { engine, view }: BaseContext,
  unreadable: ReadonlySet<Slot>,
): Generator<SlotAt, void> {
  for (const slot of unreadable.union(engine.damagedSlots(PURGE_KEYSPACE))) {
    if (engine.countOf(PURGE_KEYSPACE, slot) <= 0) continue;
    for (const { number: keyspace } of view.keyspaces) {
      if (engine.countOf(keyspace, slot) > 0) yield { keyspace, slot };
    }
  }
}

/**
 * Returns a function that lists the nodes that never create dots in a slot. That function returns
 * undefined for keyspaces that have been removed from the configuration.
 */
function bystandersOf({ view }: BaseContext): BystandersOf {
  // The cache is keyed by the array of replicas, which all slots of one preference list share.
  const known = new Map(
    view.keyspaces.map((each) => [each, new WeakMap<object, readonly number[]>()]),
  );
  return ({ keyspace, slot }: SlotAt) => {
    const configured = view.keyspaces.find(({ number }) => number === keyspace);
    if (configured === undefined) return undefined;
    const replicas = view.replicas(configured, slot);
    if (!replicas.includes(view.self)) return undefined;
    // After slots have moved, former primaries may have created dots too.
    if (view.epoch > 1) return NO_MEMBERS;
    let numbers = known.get(configured)?.get(replicas);
    if (numbers === undefined) {
      const writers = [...replicas, ...fallbackCoordinators(view, configured, slot)];
      const members = Array.from({ length: view.memberCount }, (_, member) => member);
      const others = members.filter((member) => !writers.includes(member));
      numbers = others.map((member) => view.nodeNumber(member));
      known.get(configured)?.set(replicas, numbers);
    }
    return numbers;
  };
}
