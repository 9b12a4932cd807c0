// Decides whether a transaction or script may span slots (topology/partitions.ts).
//
// It may, unless the keyspace has `partition = "slots"`. With `partition = "auto"`, the first such
// request also keeps the keyspace together, if every node holds every slot. partition-policy.ts
// revises that choice later.
//
// While a member runs release 0.1.0, a transaction must stay in one replica group:
//
// - While every node holds every slot, the request is atomic without that topology change, because
//   its slots are in one replica group already. The change only keeps them there when the cluster
//   grows. So the leader delays the reply briefly for the decision, and runs the request even if
//   the voters are unreachable.
// - On more nodes, the slots must migrate first. The client's node measures the keyspace and
//   proposes the change if it is small. The request waits on that node, where it holds no key.

import { KvorumError, messageOf } from '../../../base/errors.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { Clock, Log } from '../../../host/host.ts';
import { type Keyspace, refuseDropped } from '../../../protocol/keyspace.ts';
import type { Partitioning } from '../../../protocol/partitioning.ts';
import { findRecord } from '../../../topology/keyspace-records.ts';
import { findChoice, isOnAllOwners, isOneGroup, withChoice } from '../../../topology/partitions.ts';
import { withNextEpoch } from '../../../topology/steps.ts';
import type {
  AgreedTopology,
  PartitionChoice,
  PlacedTopology,
} from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { CommitSupport } from '../decisions/commit-support.ts';
import type { Outcome } from '../decisions/controller.ts';
import type { KeyspaceSizes } from './keyspace-sizes.ts';

const MIB = 1024 * 1024;
/** The size up to which a keyspace is kept together. Copying that much takes a few seconds. */
export const GATHER_BYTES_MAX = 64 * MIB;
/**
 * How long requests wait for a keyspace to be gathered, from the first such request on this node.
 * Later requests fail at once, so that clients do not pile up behind a migration that is blocked.
 */
const GATHER_WAIT_MS = 30_000;
/** Pause between two measurements of a keyspace. */
const MEASURE_PAUSE_MS = 1_000;
/** How long the first requests wait for the decision, which usually takes a few syncs. */
const WAIT_MS = 500;
/** Pause between attempts while the voters cannot decide. */
const RETRY_MS = 2_000;

interface PartitionerDependencies {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly log: Log;
  readonly commitSupport: CommitSupport;
  readonly sizes: KeyspaceSizes;
  /** See Controller.change(). */
  change(change: (topology: AgreedTopology) => AgreedTopology): Promise<Outcome>;
}

/** What a topology allows for the atomic requests across slots of one keyspace. */
interface Verdict {
  readonly commitsAcrossGroups: boolean;
  readonly refusal: KvorumError | undefined;
  /** Whether such a request makes the keyspace unpartitioned, whatever its size. */
  readonly isChoosing: boolean;
  /** Whether such a request makes the keyspace unpartitioned if it is small. */
  readonly needsSize: boolean;
  /** Whether only an operator can lift the refusal, or has started the migration that will. */
  readonly isFinal: boolean;
}

interface Measurement {
  /** Set if the keyspace is too large to be gathered by a request. */
  refusal: KvorumError | undefined;
  /** The monotonic time from which the keyspace is measured again. */
  expiresMs: number;
}

/** The wait of all requests for one keyspace. */
interface Wait {
  /** See KeyspaceRecord. It tells the keyspace from a later keyspace with the same number. */
  readonly since: number | undefined;
  /** The monotonic time at which the wait ends. */
  readonly endMs: number;
}

export class Partitioner implements Partitioning {
  readonly #dependencies: PartitionerDependencies;
  /** The verdicts of `#epoch` and `#isUpgraded`, by keyspace number. */
  #verdicts: (Verdict | undefined)[] = [];
  #epoch = 0;
  #isUpgraded = false;
  /** The monotonic time before which this node does not propose to record the upgrade. */
  #recordAfterMs = 0;
  /** The keyspaces whose choice is being proposed, each with its wait while that lasts. */
  readonly #choosing = new Map<KeyspaceNumber, Promise<void> | undefined>();
  readonly #measurements = new Map<KeyspaceNumber, Measurement>();
  readonly #waits = new Map<KeyspaceNumber, Wait>();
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
    if (this.commitsAcrossGroups(keyspace)) this.#recordUpgrade();
    if (!isChoosing) return refusal;
    if (!this.#choosing.has(keyspace)) this.#startChoosing(keyspace);
    return this.#isUpgraded ? undefined : (refusal ?? this.#choosing.get(keyspace));
  }

  /** Proposes a topology, unless the current topology says whether all members are upgraded. */
  #recordUpgrade(): void {
    const { clock, commitSupport } = this.#dependencies;
    if (!commitSupport.isUnrecorded || clock.monotonicMs() < this.#recordAfterMs) return;
    void this.#proposeUpgrade();
  }

  async #proposeUpgrade(): Promise<void> {
    const { change, clock, commitSupport, log } = this.#dependencies;
    this.#recordAfterMs = Number.POSITIVE_INFINITY;
    try {
      await change((latest) => (commitSupport.isUnrecorded ? withNextEpoch(latest) : latest));
    } catch (error) {
      log.warn('topology not changed', { why: messageOf(error) });
    }
    this.#recordAfterMs = clock.monotonicMs() + RETRY_MS;
  }

  commitsAcrossGroups(keyspace: KeyspaceNumber): boolean {
    return this.#verdictOf(keyspace).commitsAcrossGroups;
  }

  isGathered(keyspace: KeyspaceNumber): boolean {
    const { isChoosing, refusal } = this.#verdictOf(keyspace);
    return (this.#isUpgraded || !isChoosing) && refusal === undefined;
  }

  mayWait(keyspace: KeyspaceNumber): boolean {
    return !this.#verdictOf(keyspace).isFinal;
  }

  gather(keyspace: KeyspaceNumber): KvorumError | 'waiting' | undefined {
    const { map } = this.#dependencies;
    refuseDropped(map.keyspace(keyspace));
    const { isChoosing, isFinal, needsSize, refusal } = this.#verdictOf(keyspace);
    if (refusal === undefined || isFinal) {
      this.#waits.delete(keyspace);
      return refusal;
    }
    const isProposed = this.#choosing.has(keyspace);
    if (isChoosing && !isProposed) this.#startChoosing(keyspace);
    const tooLarge = needsSize && !isProposed ? this.#measure(keyspace).refusal : undefined;
    if (tooLarge !== undefined) return tooLarge;
    if (this.#hasTimeLeft(keyspace)) return 'waiting';
    const down = map.present.filter((each) => !map.isAlive(each)).map((each) => map.nameOf(each));
    return stillGathering(map.keyspace(keyspace), down);
  }

  /** Whether requests still wait for the keyspace. The first call begins the wait. */
  #hasTimeLeft(keyspace: KeyspaceNumber): boolean {
    const { clock, map } = this.#dependencies;
    const nowMs = clock.monotonicMs();
    const since = findRecord(map.topology.definitions, keyspace)?.since;
    const known = this.#waits.get(keyspace);
    if (known !== undefined && known.since === since) return nowMs < known.endMs;
    this.#waits.set(keyspace, { since, endMs: nowMs + GATHER_WAIT_MS });
    return true;
  }

  /** Returns the current measurement, or starts a measurement that gathers a small keyspace. */
  #measure(keyspace: KeyspaceNumber): Measurement {
    const { clock, log, map, sizes } = this.#dependencies;
    const known = this.#measurements.get(keyspace);
    if (known !== undefined && clock.monotonicMs() < known.expiresMs) return known;
    const measurement: Measurement = { refusal: undefined, expiresMs: Number.POSITIVE_INFINITY };
    this.#measurements.set(keyspace, measurement);
    const onMeasured = (bytes: number | undefined) => {
      if (bytes === undefined || this.#choosing.has(keyspace)) return;
      if (bytes <= sizes.bytesMax) return this.#startChoosing(keyspace);
      measurement.refusal = tooLargeToGather(map.keyspace(keyspace), sizes.bytesMax);
      this.#waits.delete(keyspace);
    };
    void sizes
      .measure(keyspace)
      .then(onMeasured)
      .catch((error) => log.warn('keyspace not measured', { why: messageOf(error) }))
      .finally(() => {
        measurement.expiresMs = clock.monotonicMs() + MEASURE_PAUSE_MS;
      });
    return measurement;
  }

  #verdictOf(number: KeyspaceNumber): Verdict {
    const { topology } = this.#dependencies.map;
    const isUpgraded = this.#dependencies.commitSupport.isComplete;
    if (topology.epoch !== this.#epoch || isUpgraded !== this.#isUpgraded) {
      this.#isUpgraded = isUpgraded;
      this.#epoch = topology.epoch;
      this.#verdicts = [];
    }
    const judge = isUpgraded ? judgeUpgraded : judgeMixed;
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
    const reason = this.#isUpgraded ? 'transactions' : undefined;
    void this.#propose({ keyspace, partition: 'none', by: 'request', reason, atMs }).then(() => {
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
      await new Promise<void>((resolve) => clock.after(RETRY_MS, resolve));
    }
  }
}

function judgeUpgraded(topology: PlacedTopology, keyspace: Keyspace): Verdict {
  const { number, partition = 'auto' } = keyspace;
  const isUndecided = partition === 'auto' && findChoice(topology, number) === undefined;
  return {
    commitsAcrossGroups: !isOneGroup(topology, keyspace),
    refusal: partition === 'slots' ? crossSlot(keyspace) : undefined,
    isChoosing: isUndecided && isOnAllOwners(topology.layouts, keyspace),
    needsSize: false,
    isFinal: partition === 'slots',
  };
}

function judgeMixed(topology: PlacedTopology, keyspace: Keyspace): Verdict {
  const { number, partition = 'auto' } = keyspace;
  const choice = findChoice(topology, number);
  const chosen = partition === 'auto' ? choice?.partition : partition;
  const isChoosing = chosen === undefined && isOnAllOwners(topology.layouts.slice(-1), keyspace);
  const needsSize = chosen === undefined && !isChoosing;
  const verdict = { commitsAcrossGroups: false, isChoosing, needsSize };
  if (chosen === 'slots' || needsSize) {
    return { ...verdict, refusal: crossSlot(keyspace), isFinal: !needsSize };
  }
  const refusal = isOneGroup(topology, keyspace) ? undefined : stillGathering(keyspace, []);
  // An operator gathers keyspaces of any size, for which no request could wait.
  const isByOperator = choice?.partition === 'none' && choice.by === 'operator';
  return { ...verdict, refusal, isFinal: refusal !== undefined && isByOperator };
}

function crossSlot({ name, partition }: Keyspace, state = 'is partitioned'): KvorumError {
  const remedy =
    partition === 'slots'
      ? `allow it: kvorum keyspace alter ${name} --partition auto`
      : `put all its keys on the same nodes: kvorum keyspace gather ${name}`;
  const why = `keyspace "${name}" ${state}, so an atomic request must stay in one slot`;
  const fix = `Nothing was done. Give the keys a common hash tag, as in {user1}:a, or ${remedy}`;
  return new KvorumError('CROSS_SLOT', why, fix);
}

function tooLargeToGather(keyspace: Keyspace, bytesMax: number): KvorumError {
  const limit = `the ${bytesMax / MIB} MiB that are gathered automatically`;
  return crossSlot(keyspace, `is partitioned and has more than ${limit}`);
}

/** `down` has the names of the nodes that block the migration. */
function stillGathering({ name }: Keyspace, down: readonly string[]): KvorumError {
  const obstacle = down.length === 0 ? '' : `, which waits for ${down.join(', ')}`;
  const why = `the slots of keyspace "${name}" are still moving to the same nodes${obstacle}`;
  const fix = 'Nothing was done. Retry later; kvorum status shows the progress.';
  return new KvorumError('KEYSPACE_GATHERING', why, fix);
}
