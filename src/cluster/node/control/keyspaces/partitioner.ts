// Decides whether a transaction or script may span slots (topology/partitions.ts).
//
// It may, unless the keyspace has `partition = "slots"`. With `partition = "auto"`, the first such
// request also keeps the keyspace together, if every node holds every slot. partition-policy.ts
// revises that choice later.

import { KvorumError, messageOf } from '../../../../base/errors.ts';
import { type Clock, type Log, sleep } from '../../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../../base/ids.ts';
import type { Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import type { Partitioning } from '../../../../dynamo/protocol/partitioning.ts';
import { findChoice, isOnAllOwners, isOneGroup, withChoice } from '../../../topology/partitions.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import type { AgreedTopology, PartitionChoice } from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { Outcome } from '../decisions/controller.ts';

const MIB = 1024 * 1024;
/** The size up to which a keyspace is kept together. Copying that much takes a few seconds. */
export const GATHER_BYTES_MAX = 64 * MIB;
/** Pause between attempts while the voters cannot decide. */
const RETRY_MS = 2_000;

interface PartitionerDependencies {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly log: Log;
  /** See Controller.change(). */
  change(change: (topology: AgreedTopology) => AgreedTopology): Promise<Outcome>;
}

/** What a topology allows for the atomic requests across slots of one keyspace. */
interface AtomicityVerdict {
  readonly commitsAcrossGroups: boolean;
  readonly refusal: KvorumError | undefined;
  /** Whether such a request makes the keyspace unpartitioned. */
  readonly isChoosing: boolean;
}

export class Partitioner implements Partitioning {
  readonly #dependencies: PartitionerDependencies;
  /** The verdicts of `#epoch`, by keyspace number. */
  #verdicts: (AtomicityVerdict | undefined)[] = [];
  #epoch = 0;
  /** The keyspaces whose choice is being proposed. */
  readonly #choosing = new Set<KeyspaceNumber>();
  #isClosed = false;

  constructor(dependencies: PartitionerDependencies) {
    this.#dependencies = dependencies;
  }

  close(): void {
    this.#isClosed = true;
  }

  refusal(keyspace: KeyspaceNumber): KvorumError | undefined {
    return this.#verdictOf(keyspace).refusal;
  }

  admit(keyspace: KeyspaceNumber): KvorumError | undefined {
    const { isChoosing, refusal } = this.#verdictOf(keyspace);
    if (!isChoosing) return refusal;
    if (!this.#choosing.has(keyspace)) this.#startChoosing(keyspace);
    return undefined;
  }

  commitsAcrossGroups(keyspace: KeyspaceNumber): boolean {
    return this.#verdictOf(keyspace).commitsAcrossGroups;
  }

  migratesAcrossGroups(keyspace: KeyspaceNumber): boolean {
    const { placement } = this.#dependencies.map.topology;
    return placement.moving !== undefined && this.commitsAcrossGroups(keyspace);
  }

  #verdictOf(number: KeyspaceNumber): AtomicityVerdict {
    const { topology } = this.#dependencies.map;
    if (topology.epoch !== this.#epoch) {
      this.#epoch = topology.epoch;
      this.#verdicts = [];
    }
    return (this.#verdicts[number] ??= judge(topology, topology.keyspace(number)));
  }

  #startChoosing(keyspace: KeyspaceNumber): void {
    this.#choosing.add(keyspace);
    const atMs = this.#dependencies.map.wallMs();
    const reason = 'transactions';
    void this.#propose({ keyspace, partition: 'none', by: 'request', reason, atMs }).then(() => {
      this.#choosing.delete(keyspace);
    });
  }

  /**
   * Proposes the choice until the topology has one. It is proposed even if the cluster has begun to
   * grow meanwhile, because an application has already relied on it.
   */
  async #propose(choice: PartitionChoice): Promise<void> {
    const { change, clock, log, map } = this.#dependencies;
    const { name } = map.keyspace(choice.keyspace);
    while (!this.#isClosed && findChoice(map.topology, choice.keyspace) === undefined) {
      // The next keyspace with this number would inherit the choice.
      if (map.keyspace(choice.keyspace).isDropped) return;
      try {
        const outcome = await change((latest) => {
          return withChoice(latest, choice, map.topology.configured);
        });
        if (outcome.kind === 'decided') {
          return log.info('keyspace unpartitioned', { keyspace: name });
        }
      } catch (error) {
        log.warn('topology not changed', { why: messageOf(error) });
      }
      await sleep(clock, RETRY_MS);
    }
  }
}

function judge(topology: PlacedTopology, keyspace: Keyspace): AtomicityVerdict {
  const { number, partition = 'auto' } = keyspace;
  const isUndecided = partition === 'auto' && findChoice(topology, number) === undefined;
  return {
    commitsAcrossGroups: !isOneGroup(topology, keyspace),
    refusal: partition === 'slots' ? crossSlot(keyspace) : undefined,
    isChoosing: isUndecided && isOnAllOwners(topology.layouts, keyspace),
  };
}

function crossSlot({ name }: Keyspace): KvorumError {
  const remedy = `allow it: kvorum keyspace alter ${name} --partition auto`;
  const why = `keyspace "${name}" is partitioned, so an atomic request must stay in one slot`;
  const fix = `Nothing was done. Give the keys a common hash tag, as in {user1}:a, or ${remedy}`;
  return new KvorumError('CROSS_SLOT', why, fix);
}
