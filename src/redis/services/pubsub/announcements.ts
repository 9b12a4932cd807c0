// The active topics that other nodes have last announced to this node (open-commands.ts).
//
// No write waits for its announcement, so a sender may die before the announcement has reached a
// subscriber's node. But it travels to all nodes together with the write, so each node that has the
// write also has the announcement. After the sender's end, the subscriber's node asks them for it.

import type { Clock } from '../../../base/host/host.ts';
import type { ServerLink } from '../../../cluster/node/server-link.ts';
import { type Batch, FETCH_ANNOUNCEMENT, type SenderRun } from './delivery-calls.ts';
import type { Topics } from './topics.ts';

interface Announcement {
  readonly run: number;
  /** The number of the batch that has carried the topics. */
  readonly number: number;
  readonly topics: Topics;
  readonly receivedMs: number;
}

/** A sender may have restarted before another node asks for the topics of its previous run. */
const RUNS_MAX = 2;

export class Announcements {
  readonly #servers: ServerLink;
  readonly #clock: Clock;
  /** The last announcement of each recent run, newest first, by the node number of the sender. */
  readonly #senders = new Map<number, readonly Announcement[]>();
  readonly #requests = new Set<Promise<void>>();

  constructor(servers: ServerLink, clock: Clock) {
    this.#servers = servers;
    this.#clock = clock;
    servers.handle(FETCH_ANNOUNCEMENT, (wanted) => {
      const found = this.#find(wanted);
      if (found === undefined) return { topics: [], ageMs: 0 };
      return { topics: found.topics, ageMs: Math.floor(clock.monotonicMs() - found.receivedMs) };
    });
  }

  record(batch: Batch): void {
    const { activeTopics: topics, number, run, sender } = batch;
    if (number < (this.#find(batch)?.number ?? 0)) return;
    const others = this.#senders.get(sender)?.filter((each) => each.run !== run) ?? [];
    const announcement = { run, number, topics, receivedMs: this.#clock.monotonicMs() };
    this.#senders.set(sender, [announcement, ...others.slice(0, RUNS_MAX - 1)]);
  }

  /** Asks the other live nodes for the last announcement of a run that has ended. */
  askOthers(ended: SenderRun, onFound: (topics: Topics, ageMs: number) => void): void {
    const request = FETCH_ANNOUNCEMENT.encode(ended);
    for (const node of this.#servers.reachable) {
      if (node === ended.sender) continue;
      const pending = this.#servers.request(node, request).then((response) => {
        this.#requests.delete(pending);
        if (response !== undefined) onFound(response.topics, response.ageMs);
      });
      this.#requests.add(pending);
    }
  }

  /** Resolves when the nodes that have been asked so far have responded or failed. */
  async whenAnswered(): Promise<void> {
    await Promise.all(this.#requests);
  }

  #find({ run, sender }: SenderRun): Announcement | undefined {
    return this.#senders.get(sender)?.find((each) => each.run === run);
  }
}
