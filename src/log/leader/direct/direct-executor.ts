// Runs the mergeable commands of an active-active keyspace on a primary of their key, without a
// leader. The commands that wait for one key form a batch, which costs one read and one write of
// the local replicas (replication/direct/direct-updates.ts). Keys do not wait for each other.
//
//   key a:  [INCR INCR EXPIRE] running    INCR INCR waiting
//   key b:  [HSET] running
//
// A command that arrives during a batch waits for the next, because the read of the running batch
// may have missed a write that was acknowledged to its client.
//
// A command that is refused, or that turns out to need the log, takes the later commands of its
// client queue on that key with it. So they all return to the queue in their order.

import { KvorumError } from '../../../base/errors.ts';
import { logIfBug } from '../../../base/host/host.ts';
import type { Slot } from '../../../base/ids.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import type { TransactionRunner } from '../../../dynamo/protocol/execution.ts';
import type { UpdateDirectly } from '../../../dynamo/replication/coordinator/leader-path.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Groups } from '../log/groups.ts';
import type { LogCounters } from '../log/log-counters.ts';
import type { Proposal } from '../proposals/proposal.ts';
import { DirectBatch, sharesQuorum } from './direct-batch.ts';
import type { DirectPrimaries } from './direct-primaries.ts';
import { DirectWaves } from './direct-waves.ts';

/** A batch runs without a pause, and each of its commands may copy a whole collection. */
const BATCH_COMMANDS_MAX = 128;

/** The errors of this node's disk, which another primary may not have. */
const DISK_FAILURES: readonly KvorumError['code'][] = [
  'CLOSED',
  'CORRUPTION',
  'DISK_FULL',
  'IO_ERROR',
  'LOG_POISONED',
];

export interface DirectExecutorDependencies {
  readonly context: ReplicationContext;
  readonly counters: LogCounters;
  readonly groups: Groups;
  readonly primaries: DirectPrimaries;
  readonly runner: () => TransactionRunner | undefined;
  readonly updateDirectly: UpdateDirectly;
}

interface KeyQueue {
  readonly name: string;
  readonly at: KeyAt;
  waiting: Proposal[];
}

export class DirectExecutor {
  readonly #dependencies: DirectExecutorDependencies;
  readonly #waves: DirectWaves;
  /** The keys that have a batch, by their keyspace and name. */
  readonly #queues = new Map<string, KeyQueue>();

  constructor(dependencies: DirectExecutorDependencies) {
    this.#dependencies = dependencies;
    this.#waves = new DirectWaves(dependencies.context.clock);
  }

  /** Takes queued proposals that have a direct key. Each of them ends or is refused. */
  enqueue(proposals: readonly Proposal[]): void {
    const added: KeyQueue[] = [];
    for (const proposal of proposals) {
      const { command, keyspace } = proposal;
      const key = proposal.directKey as Buffer;
      const name = `${keyspace}:${key.toString('latin1')}`;
      const queue = this.#queues.get(name);
      if (queue !== undefined) {
        queue.waiting.push(proposal);
        continue;
      }
      // The key of a command is valid only until its result.
      const at = { keyspace, slot: (command as { slot: Slot }).slot, key: Buffer.from(key) };
      const created = { name, at, waiting: [proposal] };
      this.#queues.set(name, created);
      added.push(created);
    }
    for (const queue of added) void this.#runAll(queue);
  }

  async #runAll(queue: KeyQueue): Promise<void> {
    const { context, counters, runner, updateDirectly } = this.#dependencies;
    while (queue.waiting.length > 0) {
      const joining = this.#waves.join();
      const wave = joining instanceof Promise ? await joining : joining;
      const taken = takeBatch(queue);
      if (taken.length === 0) {
        this.#waves.leave(wave);
        break;
      }
      const batch = new DirectBatch({ context, runner: runner() }, queue.at, taken);
      try {
        batch.finish(await updateDirectly(batch));
        counters.direct += batch.executedCount;
      } catch (error) {
        this.#fail(batch, error);
      }
      this.#waves.leave(wave);
      for (const proposal of queue.waiting)
        if (batch.hasReturned(proposal.queue)) proposal.refuse();
      // A refused proposal may be open again before the next batch has begun.
      queue.waiting = queue.waiting.filter((proposal) => !batch.hasReturned(proposal.queue));
    }
    this.#queues.delete(queue.name);
  }

  /** Ends a batch that has stored nothing. */
  #fail(batch: DirectBatch, error: unknown): void {
    const { context, groups, primaries } = this.#dependencies;
    const group = groups.ofSlot(batch.at.keyspace, batch.at.slot);
    logIfBug(context.log, 'a direct write failed', error);
    if (!(error instanceof KvorumError)) batch.finish({ kind: 'indeterminate' });
    else if (DISK_FAILURES.includes(error.code) && primaries.stepBack(group)) {
      batch.finish({ kind: 'refused' });
    } else batch.fail(error);
  }
}

function takeBatch(queue: KeyQueue): Proposal[] {
  const waiting = queue.waiting.filter((proposal) => proposal.isOpen);
  const end = waiting.findIndex((proposal, index) => {
    return index === BATCH_COMMANDS_MAX || !sharesQuorum(proposal, waiting[0] as Proposal);
  });
  queue.waiting = end < 0 ? [] : waiting.splice(end);
  return waiting;
}
