// The conditions of the restores that have begun and not ended. The command of a restore renews its
// loads, so a restore counts as interrupted a minute after that command has stopped.

import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { UnfinishedRestores } from '../../keyspace/bulk-load/unfinished-restores.ts';
import type { HealthCondition } from './condition.ts';

export function findRestoreConditions(
  { replica, view }: ReplicationContext,
  restores: UnfinishedRestores,
): HealthCondition[] {
  const keyspaces = restores.listKnown();
  const isRunning = keyspaces.some((keyspace) => replica.loads.isHeld(keyspace));
  return keyspaces.map((keyspace) => {
    const { name } = view.keyspace(keyspace);
    return {
      kind: isRunning ? 'restoring' : 'unfinished-restore',
      name,
      problem: `a restore into keyspace ${name} has not finished, so keys may be missing`,
      advice:
        'unless its command is still running, repeat that command, or keep the keys as they are ' +
        `with kvorum restore --abandon ${name}`,
    };
  });
}
