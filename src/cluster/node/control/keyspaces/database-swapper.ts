// Runs SWAPDB through the steps of topology/database-swap.ts. It needs all members, because a
// member that missed the closing would go on serving the earlier numbers. If the node that runs it
// dies, the controller reopens the databases.

import { KvorumError, messageOf } from '../../../../base/errors.ts';
import { type Random, sleep, type Timer } from '../../../../base/host/host.ts';
import { BOOLEAN } from '../../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../../dynamo/protocol/calls/peer-call.ts';
import { U32 } from '../../../../dynamo/protocol/field-codec.ts';
import {
  findSwappable,
  withClosing,
  withoutClosing,
  withSwap,
} from '../../../topology/database-swap.ts';
import { findRecord } from '../../../topology/keyspace-records.ts';
import type { AgreedTopology, Closing } from '../../../topology/topology.ts';
import type { ServerLink } from '../../server-link.ts';
import type { ControlContext } from '../decisions/controller.ts';
import type { TopologyLearner } from '../decisions/topology-learner.ts';

/** Asks whether the closing with this id is stored, and no command uses its databases. */
export const IS_DRAINED = new PeerCall('is-drained', { request: U32, response: BOOLEAN });
const POLL_MS = 10;
/** Time limit for the commands that began before the closing; the default request timeout. */
const DRAIN_MS = 3_000;
/** The controller reopens the databases after this time, which leaves a second for the swap. */
const CLOSED_MS_MAX = DRAIN_MS + 1_000;
/** Time limit for the swaps of other clients, including one that the controller must end. */
const QUEUED_MS_MAX = 2 * CLOSED_MS_MAX;

const UNKNOWN_OUTCOME = new KvorumError(
  'INDETERMINATE',
  'the databases may have been swapped',
  'Read a key to find out, because a second SWAPDB would undo the first.',
);

interface SwapperDependencies extends ControlContext {
  readonly random: Random;
  readonly learner: TopologyLearner;
  readonly servers: ServerLink;
}

export class DatabaseSwapper {
  readonly #dependencies: SwapperDependencies;
  /** The closing that `#timer` ends. */
  #timedId: number | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(dependencies: SwapperDependencies) {
    this.#dependencies = dependencies;
    dependencies.servers.handle(IS_DRAINED, (id) => this.#isDrained(id));
  }

  /** Limits the duration of a closing. Call it at startup and whenever the topology has changed. */
  follow(): void {
    const { closing } = this.#dependencies.map.topology;
    if (closing?.id === this.#timedId) return;
    this.#timedId = closing?.id;
    this.#timer?.cancel();
    if (closing !== undefined) this.#reopenAfter(CLOSED_MS_MAX, closing);
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  /**
   * Swaps two different databases. Rejects with INDETERMINATE. Nothing was swapped if it rejects
   * with NO_ANSWER, or like findSwappable().
   */
  async swap(databases: readonly number[]): Promise<void> {
    const { map } = this.#dependencies;
    const closing = await this.#closeDatabases(databases);
    try {
      await this.#awaitDrain(closing);
      if (!(await this.#end(closing, () => withSwap(map.topology, closing)))) throw UNKNOWN_OUTCOME;
    } catch (error) {
      if (error !== UNKNOWN_OUTCOME) await this.#end(closing, withoutClosing);
      throw error;
    }
    const epochs = closing.keyspaces.map((number) => {
      return findRecord(map.topology.definitions, number)?.since ?? 0;
    });
    if (epochs.includes(closing.since)) return;
    // Later changes of both keyspaces hide whether the controller has reopened them first.
    if (epochs.every((epoch) => epoch > closing.since)) throw UNKNOWN_OUTCOME;
    throw notSwapped('the swap took too long');
  }

  async #closeDatabases(databases: readonly number[]): Promise<Closing> {
    const { clock, controller, map, random } = this.#dependencies;
    const id = random.u32();
    const endMs = clock.monotonicMs() + QUEUED_MS_MAX;
    while (clock.monotonicMs() < endMs && !this.#isClosed) {
      findSwappable(map.topology, databases);
      const down = map.listDown().map((member) => map.nameOf(member));
      if (down.length > 0) throw notSwapped(`SWAPDB needs ${down.join(', ')}, which is down`);
      if (map.topology.closing === undefined) {
        const outcome = await controller.change((latest) => {
          return latest.closing === undefined ? withClosing(map.topology, databases, id) : latest;
        });
        if (outcome.kind !== 'decided') throw notSwapped('too few voters agreed in time');
        if (outcome.topology.closing?.id === id) return outcome.topology.closing;
      }
      await sleep(clock, POLL_MS);
    }
    throw notSwapped('another SWAPDB is still running');
  }

  /** Resolves when all members are drained, or the closing has ended. Rejects with NO_ANSWER. */
  async #awaitDrain({ id }: Closing): Promise<void> {
    const { clock, map, servers } = this.#dependencies;
    const request = IS_DRAINED.encode(id);
    const endMs = clock.monotonicMs() + DRAIN_MS;
    while (map.topology.closing?.id === id) {
      const responses = await servers.requestFromEach(servers.peers, request);
      const busy = responses.flatMap(({ peer, response }) => (response ? [] : peer.name));
      if (!(await this.#isDrained(id))) busy.push(map.nameOf(map.self));
      if (busy.length === 0) return;
      if (clock.monotonicMs() >= endMs || this.#isClosed) {
        throw notSwapped(`no response, or a long command in the databases, on ${busy.join(', ')}`);
      }
      await sleep(clock, POLL_MS);
    }
  }

  async #isDrained(id: number): Promise<boolean> {
    const { learner, map, servers } = this.#dependencies;
    const { closing } = map.topology;
    if (closing?.id !== id || !(await learner.hasStored(closing.since))) return false;
    return servers.databaseUsers?.isDrained() ?? true;
  }

  /** Ends the closing with `step`, unless it has ended. Resolves with whether that is decided. */
  async #end({ id }: Closing, step: (latest: AgreedTopology) => AgreedTopology): Promise<boolean> {
    const { controller, map } = this.#dependencies;
    if (map.topology.closing?.id !== id) return true;
    await controller.change((latest) => (latest.closing?.id === id ? step(latest) : latest));
    return map.topology.closing?.id !== id;
  }

  #reopenAfter(ms: number, closing: Closing): void {
    const { clock, controller, log } = this.#dependencies;
    if (this.#isClosed || this.#timedId !== closing.id) return;
    this.#timer = clock.after(ms, async () => {
      try {
        if (controller.isController) await this.#end(closing, withoutClosing);
      } catch (error) {
        log.warn('topology not changed', { why: messageOf(error) });
      }
      this.#reopenAfter(10 * POLL_MS, closing);
    });
  }
}

function notSwapped(why: string): KvorumError {
  return new KvorumError('NO_ANSWER', why, 'Nothing was swapped. Try again when all nodes are up.');
}
