// What the reads without a leader share on one node (protocol/replica-reads.ts).

import type { KeyspaceNumber } from '../../../base/ids.ts';
import { createEditQueue } from '../../../dynamo/admission/growing-edits.ts';
import type { Meters } from '../../../dynamo/admission/request-meter.ts';
import type { ReplicaReads, ReplicaView } from '../../../dynamo/protocol/replica-reads.ts';
import type { FastPath } from '../../../dynamo/replication/fast-path/fast-path.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { ConfirmedView } from './confirmed-view.ts';
import { allowsLooks } from './look-conditions.ts';
import type { ViewDependencies } from './look-source.ts';
import { ReadBackoff } from './read-backoff.ts';

export class ReplicaReader implements ReplicaReads {
  readonly busyKeys: ReadBackoff;
  readonly #largeReads = createEditQueue();
  readonly #dependencies: ViewDependencies;

  constructor(context: ReplicationContext, plain: FastPath, meters: Meters) {
    this.busyKeys = new ReadBackoff(context.clock);
    const backoff = new ReadBackoff(context.clock);
    this.#dependencies = { context, plain, meters, backoff };
  }

  mayTry(keyspace: KeyspaceNumber, readId: number): boolean {
    const { backoff } = this.#dependencies;
    return allowsLooks(this.#dependencies, keyspace) && !backoff.isPaused(readId);
  }

  get isRoomFull(): boolean {
    return this.#largeReads.isFull;
  }

  reserveRoom(bytes: number): Promise<() => void> {
    return new Promise((grant) => {
      void this.#largeReads.run(bytes, () => new Promise<void>((release) => grant(release)));
    });
  }

  openView(keyspace: KeyspaceNumber): ReplicaView {
    return new ConfirmedView(this.#dependencies, keyspace);
  }
}
