// What a node does for backups of its cluster: it reads slots from a quorum, and writes back what a
// backup has. Clients go first: this pauses while the node refuses requests, and rests as long as
// it has worked.

import type { KeyspaceNumber } from '../base/ids.ts';
import type { ReplicationContext } from '../replication/replica/context.ts';
import {
  type CopiesPage,
  type CopiesRequest,
  QuorumCopies,
} from '../replication/scan/quorum-copies.ts';
import {
  type Restored,
  type RestoreOrder,
  Restorer,
  type Write,
} from '../replication/scan/restorer.ts';
import type { Ask } from '../replication/tombstone-gc/purge-round.ts';

/** Pause while this node refuses requests of clients. */
const REST_MS = 200;

export interface BackupSurvey {
  /** A hybrid time, for a restore that begins here. */
  readonly time: number;
  /** See QuorumCopies.digests(). */
  readonly digests: Buffer;
}

export class Backup {
  readonly #context: ReplicationContext;
  readonly #copies: QuorumCopies;
  readonly #restorer: Restorer;

  constructor(context: ReplicationContext, ask: Ask, write: Write) {
    this.#context = context;
    this.#copies = new QuorumCopies(context, ask);
    this.#restorer = new Restorer(context.view, this.#copies, write);
  }

  /**
   * Tells what tells a slot apart from its backup. The questions bring `time` to all nodes, so
   * whatever is written after the answer is later.
   */
  async survey(keyspace: KeyspaceNumber): Promise<BackupSurvey> {
    const time = this.#context.replica.nextTime();
    return { time, digests: await this.#copies.digests(keyspace) };
  }

  /** Rejects as QuorumCopies.page(). */
  async copies(request: CopiesRequest): Promise<CopiesPage> {
    await this.#whenCalm();
    return await this.#copies.page(request);
  }

  /** Rejects as Restorer.restore(). */
  async restore(order: RestoreOrder): Promise<Restored> {
    await this.#whenCalm();
    return await this.#restorer.restore(order);
  }

  async #whenCalm(): Promise<void> {
    const { admission, clock } = this.#context;
    while (admission.isBusy) await new Promise<void>((resolve) => clock.after(REST_MS, resolve));
  }
}
