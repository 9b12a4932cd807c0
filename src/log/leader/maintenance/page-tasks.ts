// Executes the commands of protocol/messages/page-commands.ts on the leader.

import {
  FIELD_EXPIRIES,
  type PageCommand,
  SWEEP_STATES,
} from '../../../dynamo/protocol/messages/page-commands.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { BatchKeys } from '../write-set/batch-keys.ts';
import { copyChunk, loadChunk } from './chunks.ts';
import { expireFields } from './expire-fields.ts';
import { finishIntent, intentKeyOf } from './old-intents.ts';
import { sweep } from './sweep.ts';

export function runPageTask(
  { view, watermarks }: ReplicationContext,
  keys: BatchKeys,
  { slot, task }: PageCommand,
): Buffer {
  switch (task.kind) {
    case 'sweep':
      return Buffer.of(SWEEP_STATES.indexOf(sweep(keys, slot, task, view.erasableMs())));
    case 'copy':
      return copyChunk(keys, slot, task);
    case 'load':
      return Buffer.of(Number(loadChunk(keys, slot, task)));
    case 'expire': {
      if (task.key.equals(intentKeyOf(slot))) {
        const keyspace = keys.writeSet.keyspace.number;
        finishIntent(keys, slot, watermarks.watermarkOf({ keyspace, slot }));
        return Buffer.of(FIELD_EXPIRIES.indexOf('unchanged'));
      }
      const expiry = expireFields(keys, { slot, key: task.key }, 'background');
      return Buffer.of(FIELD_EXPIRIES.indexOf(expiry));
    }
  }
}
