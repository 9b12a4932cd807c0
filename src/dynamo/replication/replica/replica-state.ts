// Resumes a replica after a start. It loads what the data directory holds besides keys (hints,
// purge watermarks and the state of rebuilds), and waits until earlier read leases have expired.

import { sleep } from '../../../base/host/host.ts';
import type { Slot } from '../../../base/ids.ts';
import type { RecordPut } from '../../local-data/node-engine.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { HONORED_MS } from '../register/lease-rules.ts';
import type { BaseContext } from './base-context.ts';
import { type HintLimits, HintStore } from './hint-store.ts';
import { OwnActor } from './own-actor.ts';
import { loadPurgeState, type RecordOwner } from './purge-state.ts';
import { RebuildState } from './recovery/rebuild-state.ts';
import type { ReplicaContext } from './replica-context.ts';

export interface ReplicaStateOptions {
  /** Limits for the hints kept for one other node; see HINT_LIMITS. */
  readonly hintLimits?: HintLimits | undefined;
}

/** The replicated logs keep their records in the keyspace of the purge watermarks too. */
interface StoredLogs extends RecordOwner {
  records(): RecordPut[];
}

export interface ReplicaState {
  readonly context: ReplicaContext;
  /** The slots of the purge keyspace in which some records are unreadable. */
  readonly unreadable: ReadonlySet<Slot>;
}

/**
 * Must be called once, before anything is read or written. Rejects with the errors of Engine.scan.
 */
export async function loadReplicaState(
  base: BaseContext,
  logs: StoredLogs,
  { hintLimits }: ReplicaStateOptions,
): Promise<ReplicaState> {
  const { engine, view } = base;
  const hints = new HintStore(base, hintLimits);
  await hints.load();
  const { unreadable, ...purging } = await loadPurgeState(base, logs);
  purging.rollback.start();
  const rebuild = new RebuildState(base);
  await rebuild.load();
  const actor = new OwnActor(engine, view.nodeNumber(view.self), rebuild);
  return { context: { ...base, ...purging, logs, hints, rebuild, actor }, unreadable };
}

/**
 * The previous process, which had ended before `openedMs`, may have granted read leases. Grants are
 * not stored, so the node shows no copy and coordinates no write until they have expired.
 */
export async function outlastGrants(
  { clock }: Pick<BaseContext, 'clock'>,
  view: ClusterView,
  openedMs: number,
): Promise<void> {
  const leftMs = openedMs + HONORED_MS - clock.monotonicMs();
  if (leftMs > 0 && view.memberCount >= 3) await sleep(clock, leftMs);
}
