// The keyspace API for the servers of a node: reports, and the changes that operators request. Any
// node accepts them. Each is one topology (topology/keyspace-steps.ts), and is judged against the
// topology that it replaces.

import { KvorumError } from '../../../../base/errors.ts';
import { type KeyspaceNumber, SLOT_COUNT } from '../../../../base/ids.ts';
import {
  asDatabase,
  databaseAt,
  databaseOf,
  findKeyspace,
  haveSameQuorums,
  isPlainDatabase,
  type Keyspace,
  type Quorums,
  quorumsOf,
  storedAs,
} from '../../../../dynamo/protocol/keyspace.ts';
import { withNamedDataCenters } from '../../../topology/data-centers/data-center-steps.ts';
import { applyPins, findRecord, listDatabases } from '../../../topology/keyspace-records.ts';
import {
  chooseNumber,
  findDependents,
  withKeyspace,
  withoutKeyspace,
} from '../../../topology/keyspace-steps.ts';
import { PlacedTopology } from '../../../topology/placed-topology.ts';
import type { AgreedTopology } from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { ChangeOutcome, MemberChanges } from '../members/member-changes.ts';
import { DataCenterChanges } from './data-center-changes.ts';
import { findErasing } from './keyspace-eraser.ts';
import { describeRisks, describeUnsafeChange, refuseTooFewHosts } from './keyspace-guard.ts';
import { type ChangeOptions, type KeyspacePlan, refuseUnconfirmed } from './keyspace-plan.ts';

export interface KeyspaceReport extends Keyspace {
  readonly definedBy: 'configuration' | 'cluster';
  /** The definition, whose N, R and W are neither capped nor delayed by a migration. */
  readonly definition: Keyspace;
  /** The progress of a change of N, R or W. */
  readonly change?: QuorumChange | undefined;
}

export interface QuorumChange {
  readonly to: Quorums;
  /** A change is `waiting` until its migration is planned, which is after any earlier migration. */
  readonly state: 'waiting' | 'moving';
  readonly slotsTotal: number;
  readonly slotsLeft: number;
  /** The names of the members that are down and delay the change. */
  readonly waitsFor: readonly string[];
}

/** A dropped keyspace that not all members have erased. */
export interface DroppedKeyspace {
  readonly number: number;
  readonly name: string;
  readonly waitsFor: readonly string[];
}

export interface KeyspaceChange {
  /** The previous definition; undefined for a new keyspace. */
  readonly before: Keyspace | undefined;
  readonly keyspace: Keyspace;
  readonly plan: KeyspacePlan;
  /** Undefined for a dry run. */
  readonly outcome: ChangeOutcome | undefined;
}

export interface NewKeyspace {
  readonly name: string;
  readonly number?: number | undefined;
  /** Returns the definition, given its database number and the definition of database 0. */
  readonly define: (number: KeyspaceNumber, first: Keyspace) => Keyspace;
  /** Throws to refuse a database number that a dropped keyspace may have had. */
  readonly checkReuse?: ((database: number) => void) | undefined;
}

interface KeyspaceChangesDependencies {
  readonly map: ClusterMap;
  readonly members: MemberChanges;
  /** Counts the live keys in the cluster. Rejects with NO_ANSWER. */
  countKeys(keyspace: KeyspaceNumber): Promise<number>;
  hasCopies(keyspace: KeyspaceNumber): boolean;
}

export class KeyspaceChanges {
  readonly dataCenters: DataCenterChanges;
  readonly #dependencies: KeyspaceChangesDependencies;
  readonly #map: ClusterMap;

  constructor(dependencies: KeyspaceChangesDependencies) {
    this.#dependencies = dependencies;
    this.#map = dependencies.map;
    this.dataCenters = new DataCenterChanges(dependencies.map, dependencies.members);
  }

  /** The keyspaces that clients can use, as they are defined. */
  get definitions(): readonly Keyspace[] {
    return listDatabases(this.#map.topology.configured);
  }

  /** The names of the members that are down. */
  get downMembers(): string[] {
    const map = this.#map;
    return map.listDown().map((each) => map.nameOf(each));
  }

  report(): KeyspaceReport[] {
    const { topology } = this.#map;
    return this.definitions.map((definition) => {
      const isRecorded = findRecord(topology.definitions, definition.number) !== undefined;
      return {
        ...asDatabase(topology.keyspace(definition.number)),
        definition,
        change: this.#changeOf(definition),
        definedBy: isRecorded ? 'cluster' : 'configuration',
      };
    });
  }

  reportDropped(): DroppedKeyspace[] {
    return findErasing(this.#map).map(({ erasing, keyspace }) => {
      return { number: databaseOf(keyspace), name: erasing as string, waitsFor: this.downMembers };
    });
  }

  /**
   * Creates a keyspace. With the number of an unnamed database, that database becomes the keyspace.
   * A repeated request succeeds, changes nothing, and returns the keyspace as `before`. Rejects
   * with KEYSPACE_EXISTS, and like alter().
   */
  async create(wanted: NewKeyspace, options: ChangeOptions = {}): Promise<KeyspaceChange> {
    const { hasCopies } = this.#dependencies;
    const map = this.#map;
    const isConfiguredElsewhere = (number: KeyspaceNumber) =>
      map.present.some((member) => map.fingerprints.differing(member).includes(number));
    const define = () => {
      const created = this.#findCreated(wanted);
      if (created !== undefined) return created;
      this.#refuseTakenName(wanted.name);
      const number = chooseNumber(map.topology, wanted.number, (each) => {
        return hasCopies(each) || isConfiguredElsewhere(each);
      });
      if (isConfiguredElsewhere(number)) {
        const why = `the configuration of another node defines number ${number}`;
        throw new KvorumError('KEYSPACE_EXISTS', why, 'Choose another number, or leave it out.');
      }
      const { configured, definitions } = map.topology;
      // The record of a free number stems from a drop, or from SWAPDB.
      if (findRecord(definitions, number)) wanted.checkReuse?.(databaseAt(configured, number));
      return this.#define(wanted, number);
    };
    const before = this.#findCreated(wanted);
    return { ...(await this.#apply(define, options)), before };
  }

  #define({ define }: NewKeyspace, number: KeyspaceNumber): Keyspace {
    const database = databaseAt(this.#map.topology.configured, number) as KeyspaceNumber;
    return storedAs(define(database, this.definitions[0] as Keyspace), number);
  }

  /** Returns the keyspace that an equal request has created. */
  #findCreated(wanted: NewKeyspace): Keyspace | undefined {
    const { name, number } = wanted;
    const twin = this.definitions.find((each) => each.name === name);
    if (twin === undefined || (number !== undefined && number !== databaseOf(twin)))
      return undefined;
    const isEqual = isSame(twin, this.#define(wanted, twin.number));
    return isEqual && this.#isDecided(twin) ? twin : undefined;
  }

  /** Whether a command has given the keyspace exactly this definition. */
  #isDecided(keyspace: Keyspace): boolean {
    const record = findRecord(this.#map.topology.definitions, keyspace.number);
    return record !== undefined && isSame(this.#find(keyspace.number), keyspace);
  }

  /**
   * Changes a keyspace. Rejects with NO_SUCH_KEYSPACE, BAD_OPTION, CONFIRMATION_REQUIRED,
   * PLACEMENT_IMPOSSIBLE, LEVEL_IMPOSSIBLE, NO_ANSWER, or the errors of `change`.
   */
  async alter(
    name: string,
    change: (current: Keyspace) => Keyspace,
    options: ChangeOptions = {},
  ): Promise<KeyspaceChange> {
    return await this.#apply(() => {
      const current = findKeyspace(this.definitions, name);
      if (isPlainDatabase(current)) {
        const why = `database ${current.name} has no definition of its own`;
        const fix = `Give it one: kvorum keyspace create NAME --number ${current.name}`;
        throw new KvorumError('BAD_OPTION', why, fix);
      }
      this.#map.refuseOverruled(current.number);
      const keyspace = storedAs(change(asDatabase(current)), current.number);
      if (keyspace.name !== current.name) this.#refuseTakenName(keyspace.name);
      refuseTooFewHosts(this.#map.topology, current, keyspace);
      return keyspace;
    }, options);
  }

  /** Returns the keyspace that drop() would drop. Throws NO_SUCH_KEYSPACE or BAD_OPTION. */
  findDroppable(name: string): Keyspace {
    const keyspace = findKeyspace(this.definitions, name);
    const number = databaseOf(keyspace);
    if (number !== 0 && !isPlainDatabase(keyspace)) return keyspace;
    const why = `database ${number} exists in every cluster, so it cannot be dropped`;
    throw new KvorumError('BAD_OPTION', why, `To delete its keys: SELECT ${number}, then FLUSHDB.`);
  }

  /**
   * Drops a keyspace with all its keys. Rejects like findDroppable(), and with the error of
   * `check`, which is called again whenever a concurrent change has been decided first.
   */
  async drop(name: string, check?: () => void): Promise<ChangeOutcome> {
    const { number } = this.findDroppable(name);
    const sinceOf = () => findRecord(this.#map.topology.definitions, number)?.since ?? 0;
    const since = sinceOf();
    return await this.#dependencies.members.changeKeyspaces((latest) => {
      // After a concurrent drop, the name may belong to a new keyspace that nobody has confirmed.
      const isGone = sinceOf() !== since && !this.definitions.some((each) => each.name === name);
      if (isGone) return latest;
      if (sinceOf() !== since) throw changedMeanwhile(name);
      check?.();
      return withoutKeyspace(latest, this.findDroppable(name));
    });
  }

  /** `define` is called again whenever a concurrent change has been decided first. */
  async #apply(define: () => Keyspace, options: ChangeOptions): Promise<KeyspaceChange> {
    const { members } = this.#dependencies;
    if (options.isDryRun) await members.surveySizes();
    let keyspace = define();
    const before = this.#find(keyspace.number);
    const keys = await this.#countIfNeeded(before, keyspace);
    const plan = await this.#plan(before, keyspace, keys);
    if (options.isDryRun) return { before, keyspace, plan, outcome: undefined };
    refuseUnconfirmed(plan, options);
    const outcome = await members.changeKeyspaces((latest): AgreedTopology => {
      if (!this.#isDecided(keyspace)) keyspace = define();
      if (this.#isDecided(keyspace)) return latest;
      // The checks and the confirmation were for `before`.
      if (!isSame(this.#find(keyspace.number), before)) throw changedMeanwhile(keyspace.name);
      return withNamedDataCenters(latest, withKeyspace(latest, keyspace));
    }, options);
    const raced = outcome.kind === 'decided' ? await this.#describeRace(before, keyspace) : [];
    return { before, keyspace, plan: { ...plan, warnings: [...plan.warnings, ...raced] }, outcome };
  }

  /**
   * Writes are served between the count and the decision. They are kept, but the operator must know
   * that the keyspace was not empty. Refusing them would need a lease that outlives this node.
   */
  async #describeRace(before: Keyspace | undefined, after: Keyspace): Promise<string[]> {
    if (before === undefined || describeUnsafeChange(before, after) === undefined) return [];
    const keys = await this.#dependencies.countKeys(after.number).catch((error) => {
      if (!(error instanceof KvorumError)) throw error;
      return 'unknown';
    });
    if (keys === 0) return [];
    return [`keys that were written during the change (${keys}) may have had the old guarantees`];
  }

  #refuseTakenName(name: string): void {
    const twin = this.definitions.find((each) => each.name === name);
    if (twin === undefined) return;
    const why = `there is a keyspace "${name}" already, with the number ${databaseOf(twin)}`;
    const fix = `Choose another name, or change that keyspace: kvorum keyspace alter ${name}`;
    throw new KvorumError('KEYSPACE_EXISTS', why, fix);
  }

  #find(number: KeyspaceNumber): Keyspace | undefined {
    return this.definitions.find((each) => each.number === number);
  }

  /** Counts the keys if they matter. Rejects with BAD_OPTION if they make the change unsafe. */
  async #countIfNeeded(before: Keyspace | undefined, after: Keyspace): Promise<number> {
    const unsafe = before && describeUnsafeChange(before, after);
    if (before === undefined || (unsafe === undefined && !isPlainDatabase(before))) return 0;
    const keys = await this.#dependencies.countKeys(before.number);
    if (keys === 0 || unsafe === undefined) return keys;
    const why = `keyspace "${before.name}" has keys (${keys}), so ${unsafe.why}`;
    throw new KvorumError('BAD_OPTION', why, `Nothing was changed. ${unsafe.fix}`);
  }

  /** Rejects with PLACEMENT_IMPOSSIBLE or LEVEL_IMPOSSIBLE. */
  async #plan(before: Keyspace | undefined, after: Keyspace, keys: number): Promise<KeyspacePlan> {
    const { hasCopies, members } = this.#dependencies;
    const { topology } = this.#map;
    const next = withNamedDataCenters(topology, withKeyspace(topology, after));
    const placed = new PlacedTopology({ ...next, keyspaces: topology.local }, topology);
    const risks = describeRisks(before, after, {
      keys,
      hasLeftovers: !topology.has(after.number) && hasCopies(after.number),
      dependents: findDependents(topology.configured, after),
      copiesBefore: before === undefined ? 0 : topology.keyspace(before.number).n,
    });
    const isMoving = (next.placement.moving ?? next.placement).quorums?.[after.number];
    const keepsLayout = before?.name === after.name && haveSameQuorums(before, after);
    const judgedKeyspaces = keepsLayout ? [] : [after.name];
    const preview = await members.previewTopology(placed, { judgedKeyspaces });
    const { slots, bytes, durationMs, waitsFor, disks, shortages, warnings } = preview;
    const moves = isMoving
      ? { slots, bytes, durationMs, waitsFor, disks, shortages }
      : { slots: 0, waitsFor: [], disks: [], shortages: [] };
    return { ...moves, warnings: [...risks.warnings, ...warnings], copyLoss: risks.copyLoss };
  }

  #changeOf(definition: Keyspace): QuorumChange | undefined {
    const { topology } = this.#map;
    const { moving, quorums } = topology.placement;
    const hasArrived = (pins: typeof quorums) =>
      haveSameQuorums(applyPins(definition, pins), definition);
    const isPlanned = moving !== undefined && hasArrived(moving.quorums);
    if (hasArrived(quorums) && (moving === undefined || isPlanned)) return undefined;
    const moves = isPlanned ? this.#dependencies.members.progress.moves : undefined;
    const shareLeft = moves === undefined ? 1 : moves.slotsLeft / Math.max(1, moves.slotsTotal);
    return {
      to: quorumsOf(definition),
      state: isPlanned ? 'moving' : 'waiting',
      slotsTotal: SLOT_COUNT,
      slotsLeft: Math.ceil(shareLeft * SLOT_COUNT),
      waitsFor: this.downMembers,
    };
  }
}

function isSame(one: Keyspace | undefined, other: Keyspace | undefined): boolean {
  return JSON.stringify(one) === JSON.stringify(other);
}

function changedMeanwhile(name: string): KvorumError {
  const why = `another request has just changed the keyspace "${name}"`;
  return new KvorumError('BAD_OPTION', why, 'Nothing was changed. Look at it, and try again.');
}
