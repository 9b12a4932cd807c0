// Collects the invalidations of BCAST clients. As in Redis, a client gets the changes of one tick,
// and those of its own command, in one message for each prefix.
//
// An invalidation must follow the replies to all commands that the client has sent before it. So a
// batch that already waits for replies accepts changes only until the client's next command.

import type { Clock } from '../../../base/host/host.ts';
import { TickEndQueue } from '../../../base/tick-end-queue.ts';
import type { Session } from '../../sessions/session.ts';
import type { KeyChange } from './change-merger.ts';

/** Receives the changes of one prefix, or undefined if the client must drop its whole cache. */
type Send = (session: Session, changes: readonly KeyChange[] | undefined) => void;

interface Client {
  readonly session: Session;
  /** The batch that accepts changes. */
  open: Batch | undefined;
  /** The number of changes in all batches of the client. */
  count: number;
}

interface Batch {
  readonly client: Client;
  readonly byPrefix: Map<string, KeyChange[]>;
  /** The number of commands whose replies the batch waits for; undefined until the tick ends. */
  commandCount: number | undefined;
  hasDropped: boolean;
}

/** Maximum number of changes that wait for one client, for example behind a blocking command. */
export const WAITING_CHANGES_MAX = 100_000;

export class BroadcastBatches {
  readonly #send: Send;
  readonly #clients = new WeakMap<Session, Client>();
  readonly #tickEnd: TickEndQueue<Batch>;

  constructor(clock: Clock, send: Send) {
    this.#send = send;
    this.#tickEnd = new TickEndQueue(clock, (batch) => this.#sendAfterReplies(batch));
  }

  add(session: Session, prefix: string, change: KeyChange): void {
    const batch = this.#openBatchOf(session);
    batch.hasDropped ||= batch.client.count >= WAITING_CHANGES_MAX;
    if (batch.hasDropped) return;
    batch.client.count += 1;
    const changes = batch.byPrefix.get(prefix);
    if (changes === undefined) batch.byPrefix.set(prefix, [change]);
    else changes.push(change);
  }

  #openBatchOf(session: Session): Batch {
    const client = this.#clients.get(session) ?? { session, open: undefined, count: 0 };
    const { open } = client;
    const { commandCount } = session;
    if (open !== undefined && (open.commandCount ?? commandCount) === commandCount) return open;
    client.open = { client, byPrefix: new Map(), commandCount: undefined, hasDropped: false };
    this.#clients.set(session, client);
    this.#tickEnd.add(client.open);
    return client.open;
  }

  #sendAfterReplies(batch: Batch): void {
    const { client } = batch;
    const { session } = client;
    batch.commandCount = session.commandCount;
    session.afterReplies(() => {
      if (client.open === batch) client.open = undefined;
      if (batch.hasDropped) this.#send(session, undefined);
      for (const changes of batch.byPrefix.values()) {
        client.count -= changes.length;
        if (!batch.hasDropped) this.#send(session, changes);
      }
    });
  }
}
