// Executes the commands of protocol/page-commands.ts on the leader.

import { type PageCommand, SWEEP_STATES } from '../../protocol/page-commands.ts';
import type { Draft } from '../leader/write-set.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { copyChunk, loadChunk } from './chunks.ts';
import { sweep } from './sweep.ts';

export function runPageTask(
  { view }: ReplicationContext,
  draft: Draft,
  { slot, task }: PageCommand,
): Buffer {
  switch (task.kind) {
    case 'sweep':
      return Buffer.of(SWEEP_STATES.indexOf(sweep(draft, slot, task, view.erasableMs())));
    case 'copy':
      return copyChunk(draft, slot, task);
    case 'load':
      return Buffer.of(Number(loadChunk(draft, slot, task)));
  }
}
