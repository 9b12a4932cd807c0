// Decides whether a transaction or script may span slots (topology/partitions.ts).
//
// With `partition = "auto"`, the first such request makes its keyspace unpartitioned, provided that
// every node still holds every slot. The request is atomic without that topology change, because
// its slots are in one replica group already. The change only keeps them there when the cluster
// grows. So a request waits briefly for the decision, and runs even if the voters are unreachable.

import { KvorumError, messageOf } from '../../base/errors.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { Clock, Log } from '../../host/host.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { Partitioning } from '../../protocol/partitioning.ts';
import { findChoice, isOnAllOwners, isOneGroup, withChoice } from '../../topology/partitions.ts';
import type { AgreedTopology, PartitionChoice, PlacedTopology } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { Outcome } from './controller.ts';

/** How long the first requests wait for the decision, which usually takes a few syncs. */
const WAIT_MS = 500;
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
interface Verdict {
  readonly refusal: KvorumError | undefined;
  /** Whether such a request makes the keyspace unpartitioned. */
  readonly isChoosing: boolean;
}

export class Partitioner implements Partitioning {
  readonly #dependencies: PartitionerDependencies;
  /** The verdicts of `#epoch`, by keyspace number. */
  #verdicts: (Verdict | undefined)[] = [];
  #epoch = 0;
  /** The keyspaces whose choice is being proposed, each with its wait while that lasts. */
  readonly #choosing = new Map<KeyspaceNumber, Promise<void> | undefined>();
  #isClosed = false;

  constructor(dependencies: PartitionerDependencies) {
    this.#dependencies = dependencies;
  }

  close(): void {
    this.#isClosed = true;
  }

  refusal(keyspace: KeyspaceNumber): KvorumError | undefined {
    const { isChoosing, refusal } = this.#verdictOf(keyspace);
    return isChoosing ? undefined : refusal;
  }

  admit(keyspace: KeyspaceNumber): KvorumError | Promise<void> | undefined {
    const { isChoosing, refusal } = this.#verdictOf(keyspace);
    if (!isChoosing) return refusal;
    if (!this.#choosing.has(keyspace)) this.#startChoosing(keyspace);
    return refusal ?? this.#choosing.get(keyspace);
  }

  #verdictOf(number: KeyspaceNumber): Verdict {
    const { topology } = this.#dependencies.map;
    if (topology.epoch !== this.#epoch) [this.#epoch, this.#verdicts] = [topology.epoch, []];
    return (this.#verdicts[number] ??= judge(topology, topology.keyspace(number)));
  }

  #startChoosing(keyspace: KeyspaceNumber): void {
    const { clock, map } = this.#dependencies;
    const { promise, resolve } = Promise.withResolvers<void>();
    const endWait = () => {
      if (this.#choosing.has(keyspace)) this.#choosing.set(keyspace, undefined);
      resolve();
    };
    const timer = clock.after(WAIT_MS, endWait);
    this.#choosing.set(keyspace, promise);
    const atMs = map.wallMs();
    void this.#propose({ keyspace, partition: 'none', by: 'request', atMs }).then(() => {
      timer.cancel();
      this.#choosing.delete(keyspace);
      resolve();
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
      await new Promise<void>((resolve) => clock.after(RETRY_MS, resolve));
    }
  }
}

function judge(topology: PlacedTopology, keyspace: Keyspace): Verdict {
  const { name, number, partition = 'auto' } = keyspace;
  const chosen = partition === 'auto' ? findChoice(topology, number)?.partition : partition;
  const isChoosing = chosen === undefined && isOnAllOwners(topology.layouts.slice(-1), keyspace);
  if (chosen !== 'none' && !isChoosing) {
    const remedy =
      partition === 'slots'
        ? `allow it: kvorum keyspace alter ${name} --partition none`
        : `put all its keys on the same nodes: kvorum keyspace gather ${name}`;
    const why = `keyspace "${name}" is partitioned, so an atomic request must stay in one slot`;
    const fix = `Nothing was done. Give the keys a common hash tag, as in {user1}:a, or ${remedy}`;
    return { refusal: new KvorumError('CROSS_SLOT', why, fix), isChoosing };
  }
  if (isOneGroup(topology, keyspace)) return { refusal: undefined, isChoosing };
  const why = `the slots of keyspace "${name}" are still moving to the same nodes`;
  const fix = 'Nothing was done. Retry later; kvorum status shows the progress.';
  return { refusal: new KvorumError('KEYSPACE_GATHERING', why, fix), isChoosing };
}
