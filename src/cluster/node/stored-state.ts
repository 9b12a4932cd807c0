// Loads what a node keeps in its data directory besides keys: the topology, the logs, the settings
// and the state of its replica.

import { ByteReader } from '../../base/bytes.ts';
import { KvorumError, messageOf } from '../../base/errors.ts';
import { type Host, sleep } from '../../base/host/host.ts';
import type { Slot } from '../../base/ids.ts';
import type { NodeEngine } from '../../dynamo/local-data/node-engine.ts';
import { PURGE_KEYSPACE } from '../../dynamo/protocol/keyspace.ts';
import { LIMIT_REGISTERS } from '../../dynamo/protocol/messages/usage-messages.ts';
import type { SettingRegisters } from '../../dynamo/protocol/setting-registers.ts';
import type { BaseContext } from '../../dynamo/replication/replica/base-context.ts';
import {
  loadReplicaState,
  type ReplicaStateOptions,
} from '../../dynamo/replication/replica/replica-state.ts';
import type { LoadedContext } from '../../log/leader/log/log-context.ts';
import { LOG_SLOT, LogStore } from '../../log/leader/log/log-store.ts';
import {
  LIMIT_NAME,
  readSettingsFile,
  SETTINGS_NAME,
  writeSettingsFile,
} from '../../parts/storage/open-engine.ts';
import { fromLimitRegister } from '../keyspace/eviction/limit-settings.ts';
import { checkReplicationFactors, copiesOf } from '../topology/keyspace-copies.ts';
import { PlacedTopology } from '../topology/placed-topology.ts';
import { decodeTopology, encodeTopology } from '../topology/topology-codec.ts';
import type { ClusterMap } from './cluster-map.ts';

/**
 * Returns the topology recorded in the data directory. Initially that is the configured topology
 * or, for a joining node, the one received from the cluster. Rejects with BAD_OPTION if the
 * configured keyspaces have different replica counts.
 */
export async function loadTopology(
  engine: NodeEngine,
  configured: PlacedTopology,
): Promise<PlacedTopology> {
  const { identity } = engine;
  if (identity.topology === undefined) {
    if (configured.epoch > 1) await engine.followTopology(encodeTopology(configured));
    return configured;
  }
  const agreed = decodeTopology(identity.topology);
  const { local } = configured;
  checkReplicationFactors(agreed.copies ?? configured.copies, copiesOf(local), agreed.definitions);
  return new PlacedTopology({ ...agreed, keyspaces: local });
}

export function baseContext(
  { budget, clock, log, random }: Host & Pick<BaseContext, 'budget'>,
  map: ClusterMap,
  engine: NodeEngine,
  requestMs: number,
): BaseContext {
  const digestSeed = map.clusterTag;
  return { clock, log, random, engine, view: map, budget, requestMs, digestSeed };
}

/**
 * Loads the state that the node stores besides its replicas. Rejects with the errors of
 * Engine.scan.
 */
export async function loadContext(
  base: BaseContext,
  options: ReplicaStateOptions,
): Promise<LoadedContext> {
  const logs = new LogStore(base.engine);
  const { context, unreadable } = await loadReplicaState(base, logs, options);
  const loaded = { ...context, logs };
  discardUnreadableLogs(loaded, unreadable);
  if (logs.hasSkipped) {
    // The requests that the lost marks would have protected time out meanwhile (key-marks.ts).
    await sleep(base.clock, base.requestMs);
    logs.clearSkipped();
  }
  return loaded;
}

/** Loads the saved settings, and saves later changes. Rejects with CORRUPTION or NEWER_FORMAT. */
export async function loadSettings({ disk, log }: Host, settings: SettingRegisters): Promise<void> {
  const saved = await readSettingsFile(disk, SETTINGS_NAME);
  settings.open(saved, async (content) => {
    try {
      await writeSettingsFile(disk, SETTINGS_NAME, content);
    } catch (error) {
      log.warn('settings not saved', { why: messageOf(error) });
      throw error;
    }
  });
  const limit = await readSettingsFile(disk, LIMIT_NAME);
  if (limit === undefined) return;
  settings.merge(LIMIT_REGISTERS.read(new ByteReader(limit)).map(fromLimitRegister));
}

/**
 * Discards the stored logs if a part of them is unreadable. This node then recovers them, and also
 * rebuilds its slots, because the logs may have held acknowledged writes that it had not applied.
 */
function discardUnreadableLogs(
  { engine, logs, rebuild }: LoadedContext,
  unreadable: ReadonlySet<Slot>,
) {
  if (!unreadable.has(LOG_SLOT) && !engine.damagedSlots(PURGE_KEYSPACE).has(LOG_SLOT)) return;
  try {
    rebuild.distrust();
    logs.discardLoaded();
  } catch (error) {
    // The disk is full. The logs are still not used, and the next start detects the damage again.
    if (!(error instanceof KvorumError)) throw error;
  }
}
