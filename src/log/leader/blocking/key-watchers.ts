// The blocked commands of this node whose keys are in several replica groups. No leader can serve
// such a command, and a waiter in each group could pop twice. So the commands queue up here, by key
// and need, and each queue has one _watcher_ on the key's leader: a waiter that only counts.
//
//   watch ─► the key has n elements ─► the first n commands run as transactions ─► watch
//
// A watcher reports the state of its key and not a change, so no wake-up is lost. It has the ticket
// of its queue's first command, and keeps its place until the transactions have ended. The watchers
// of other nodes therefore do not race for the same element, and the key stays reserved.

import { type Clock, sleep, waitAtMost } from '../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { bisect } from '../../../base/lists/bisect.ts';
import { LinkedList } from '../../../base/lists/linked-list.ts';
import type {
  RunningWait,
  WaitAcrossSlots,
  WaitedKey,
  WaitRequest,
} from '../../../dynamo/protocol/execution.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { nameOfKey } from '../write-set/batch-record.ts';

/** A command that takes longer, as when another of its keys is locked, is passed over. */
const TURN_MS = 250;
/** The pause after a watcher has failed. */
const RETRY_MS = 50;
/** Watchers start and end in portions, so that a command on many keys does not delay others. */
const PORTION_SIZE = 64;
const PORTION_PAUSE_MS = 2;

export interface WatchingCommand {
  readonly request: WaitRequest;
  /** The tickets that follow this ticket are reserved, one for each key. */
  readonly ticket: number;
  readonly isRunning: boolean;
  /** Runs the transaction unless it is running. Resolves at its end, and never rejects. */
  run(): Promise<void>;
}

interface WatcherDependencies {
  readonly clock: Clock;
  watch(probe: WaitRequest, ticket: number): RunningWait;
  /** Gives up the place of a watcher that has been served. */
  release(probe: WaitRequest, ticket: number): void;
}

interface Place {
  readonly command: WatchingCommand;
  readonly ticket: number;
}

interface KeyQueue {
  readonly name: string;
  /** Ordered by ticket. */
  readonly places: Place[];
  watcher: RunningWait | undefined;
}

export class KeyWatchers {
  readonly #dependencies: WatcherDependencies;
  readonly #queues = new Map<string, KeyQueue>();
  /** The starts and ends of watchers that wait for a later portion. */
  readonly #deferred = new LinkedList<() => void>();

  constructor(dependencies: WatcherDependencies) {
    this.#dependencies = dependencies;
  }

  add(command: WatchingCommand): void {
    const { request } = command;
    for (const [index, waited] of request.keys.entries()) {
      const name = nameOf(request.keyspace, waited);
      const place = { command, ticket: command.ticket + 1 + index };
      const places = this.#queues.get(name)?.places;
      if (places === undefined) {
        const queue = { name, places: [place], watcher: undefined };
        this.#queues.set(name, queue);
        const probe = describeProbe(request, waited);
        this.#pace(index, () => void this.#serve(queue, request, probe));
        continue;
      }
      const at = findPlace(places, command);
      // A command may name a key twice.
      if (places[at]?.command !== command) places.splice(at, 0, place);
    }
  }

  remove(command: WatchingCommand): void {
    const { keys, keyspace } = command.request;
    for (const [keyIndex, waited] of keys.entries()) {
      const queue = this.#queues.get(nameOf(keyspace, waited));
      if (queue === undefined) continue;
      const index = findPlace(queue.places, command);
      if (queue.places[index]?.command !== command) continue;
      queue.places.splice(index, 1);
      if (queue.places.length > 0) continue;
      this.#pace(keyIndex, () => {
        if (queue.places.length === 0) queue.watcher?.cancel();
      });
    }
  }

  /** Takes the step at once for the first keys of a command, and otherwise in a later portion. */
  #pace(keyIndex: number, step: () => void): void {
    if (keyIndex < PORTION_SIZE) {
      step();
      return;
    }
    if (this.#deferred.isEmpty) this.#dependencies.clock.after(PORTION_PAUSE_MS, this.#takePortion);
    this.#deferred.add(step);
  }

  readonly #takePortion = (): void => {
    for (let count = 0; count < PORTION_SIZE; count++) this.#deferred.shift()?.();
    if (this.#deferred.isEmpty) return;
    this.#dependencies.clock.after(PORTION_PAUSE_MS, this.#takePortion);
  };

  async #serve(queue: KeyQueue, request: WaitRequest, probe: WaitRequest): Promise<void> {
    const { clock, release, watch } = this.#dependencies;
    const { countServable } = request.acrossSlots as WaitAcrossSlots;
    const { places } = queue;
    let keptTicket: number | undefined;
    while (places.length > 0) {
      const { ticket } = places[0] as Place;
      queue.watcher = watch(probe, ticket);
      if (keptTicket !== undefined && keptTicket !== ticket) release(probe, keptTicket);
      const outcome = await queue.watcher.outcome.catch(() => undefined);
      queue.watcher = undefined;
      keptTicket = outcome?.kind === 'executed' ? ticket : undefined;
      if (outcome?.kind === 'executed') {
        // If the owner of the ticket has left, a client of another node may have waited longer.
        if (places[0]?.ticket !== ticket) continue;
        await this.#runFirst(places, countServable(outcome.result));
      } else if (outcome?.kind !== 'waited') {
        // If the failure lasts, each command gets the error that applies to it.
        await this.#runFirst(places, places.length);
        await sleep(clock, RETRY_MS);
      }
    }
    this.#queues.delete(queue.name);
    if (keptTicket !== undefined) release(probe, keptTicket);
  }

  async #runFirst(places: readonly Place[], count: number): Promise<void> {
    const idle = places.values().filter(({ command }) => !command.isRunning);
    const chosen = idle.take(count).toArray();
    const runs = (chosen.length > 0 ? chosen : places).map(({ command }) => command.run());
    await waitAtMost(this.#dependencies.clock, TURN_MS, () => Promise.all(runs));
  }
}

/** Returns the index at which the command has its place, or would have it. */
function findPlace(places: readonly Place[], { ticket }: WatchingCommand): number {
  return bisect(places.length, (at) => (places[at] as Place).command.ticket < ticket);
}

function describeProbe(request: WaitRequest, { key, need }: WaitedKey): WaitRequest {
  // The watcher may outlive the command.
  const waited = { key: Buffer.from(key), need };
  return {
    keyspace: request.keyspace,
    slot: slotOf(key),
    transaction: (request.acrossSlots as WaitAcrossSlots).createProbe(waited),
    keys: [waited],
    blockedAtMs: request.blockedAtMs,
    timeoutMs: Number.POSITIVE_INFINITY,
    isReadOnly: true,
  };
}

function nameOf(keyspace: KeyspaceNumber, { key, need }: WaitedKey): string {
  return `${keyspace} ${need.length} ${need}${nameOfKey(key)}`;
}
