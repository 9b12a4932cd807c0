// Executes the commands of protocol/page-commands.ts on the leader.

import { FIELD_EXPIRIES, type PageCommand, SWEEP_STATES } from '../../protocol/page-commands.ts';
import type { WriteSet } from '../leader/execution/write-set.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { copyChunk, loadChunk } from './chunks.ts';
import { expireFields } from './expire-fields.ts';
import { sweep } from './sweep.ts';

export function runPageTask(
  { view }: ReplicationContext,
  writeSet: WriteSet,
  { slot, task }: PageCommand,
): Buffer {
  switch (task.kind) {
    case 'sweep':
      return Buffer.of(SWEEP_STATES.indexOf(sweep(writeSet, slot, task, view.erasableMs())));
    case 'copy':
      return copyChunk(writeSet, slot, task);
    case 'load':
      return Buffer.of(Number(loadChunk(writeSet, slot, task)));
    case 'expire': {
      const expiry = expireFields(writeSet, { slot, key: task.key }, 'background');
      return Buffer.of(FIELD_EXPIRIES.indexOf(expiry));
    }
  }
}
