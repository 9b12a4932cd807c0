// The node's side of cluster backups: it reads slots from a quorum, and restores the contents of a
// backup. Clients have priority: this work pauses while the node rejects requests, and idles for as
// long as it has worked.

import type { KeyspaceNumber } from '../base/ids.ts';
import { sleep } from '../host/host.ts';
import type { ReplicationContext } from '../replication/replica/context.ts';
import {
  type CopiesPage,
  type CopiesRequest,
  QuorumCopies,
} from '../replication/scan/quorum-copies.ts';
import {
  type RestoreCounts,
  type RestoreRequest,
  Restorer,
  type Write,
} from '../replication/scan/restorer.ts';
import type { SendRequest } from '../replication/tombstone-gc/purge-round.ts';

/** Length of a pause while this node is rejecting client requests. */
const PAUSE_MS = 200;

export interface BackupSurvey {
  /** A hybrid timestamp for a restore that starts now. */
  readonly time: number;
  /** The slot digests; see QuorumCopies.digests(). */
  readonly digests: Buffer;
}

export class Backup {
  readonly #context: ReplicationContext;
  readonly #copies: QuorumCopies;
  readonly #restorer: Restorer;

  constructor(context: ReplicationContext, sendRequest: SendRequest, write: Write) {
    this.#context = context;
    this.#copies = new QuorumCopies(context, sendRequest);
    this.#restorer = new Restorer(context.view, this.#copies, write);
  }

  /**
   * Returns the digests that show which slots differ from a backup. The requests propagate `time`
   * to all nodes, so anything written after the response has a later timestamp.
   */
  async survey(keyspace: KeyspaceNumber): Promise<BackupSurvey> {
    const time = this.#context.replica.nextTime();
    return { time, digests: await this.#copies.digests(keyspace) };
  }

  /** Reads one page of a backup. Rejects with the errors of QuorumCopies.page(). */
  async copies(request: CopiesRequest): Promise<CopiesPage> {
    await this.#waitUntilNotBusy();
    return await this.#copies.page(request);
  }

  /** Restores one page of a backup. Rejects with the errors of Restorer.restore(). */
  async restore(request: RestoreRequest): Promise<RestoreCounts> {
    await this.#waitUntilNotBusy();
    return await this.#restorer.restore(request);
  }

  async #waitUntilNotBusy(): Promise<void> {
    const { admission, clock } = this.#context;
    while (admission.isBusy) await sleep(clock, PAUSE_MS);
  }
}
