// Compares the keys that the far commands of a batch have used with their home checks
// (proposals/home-check.ts). The batch's own check then needs no member of their data centers.
//
// A home check can lack a key, which a script has not declared, or can name a write that has not
// reached the leader. The command then leaves the batch for a further home check
// (leadership/far-checks.ts). If that does not suffice either, the batch checks all homes itself,
// which ends however the keys of a script change from run to run.

import { ByteWriter } from '../../../base/bytes.ts';
import { descends, type VersionVector } from '../../../dynamo/causality/version-vector.ts';
import { isMetBy, type QuorumRequirement } from '../../../dynamo/protocol/quorum-requirement.ts';
import { Wakeup } from '../blocking/wait-queue.ts';
import { writeItem } from '../log/items.ts';
import type { FoundCopy, HomeCheck } from '../proposals/home-check.ts';
import type { Origin, Proposal } from '../proposals/proposal.ts';
import type { BatchRecord } from '../write-set/batch-record.ts';
import type { BatchReads } from './batch-reads.ts';
import { requirementOfCheck, requirementOfHomeCheck } from './check-requirement.ts';
import type { LeaderState } from './leader-state.ts';

/** A command that another node has forwarded for a client in another data center. */
export interface FarCommand {
  readonly proposal: Proposal;
  /** The members of its home that must check its keys. */
  readonly need: QuorumRequirement;
  /** The keys that its last run has used. */
  readonly records: Set<BatchRecord>;
}

export class BatchHomes {
  /** What the batch's own check must meet in addition to its quorum. */
  need: QuorumRequirement;
  readonly #leader: LeaderState;
  readonly #reads: BatchReads;
  readonly #proposals: readonly Proposal[];
  /** Undefined if no command relies on a home check. */
  #far: Map<Proposal, FarCommand> | undefined;
  #learned: Set<FoundCopy> | undefined;

  /** A batch that has no turn delays no other batch, and so checks all homes itself. */
  constructor(
    leader: LeaderState,
    reads: BatchReads,
    { hasTurn, proposals }: { readonly hasTurn: boolean; readonly proposals: readonly Proposal[] },
  ) {
    this.#leader = leader;
    this.#reads = reads;
    this.#proposals = proposals;
    if (hasTurn && leader.group.spansDataCenters) this.#findFarCommands();
    const isOther = (proposal: Proposal) => needsCheck(proposal) && !this.#far?.has(proposal);
    const others = leader.group.spansDataCenters ? proposals.filter(isOther) : proposals;
    this.need = requirementOfCheck(leader, reads.keyspace, others);
  }

  #findFarCommands(): void {
    const { view } = this.#leader.context;
    const needs = new Map<string, QuorumRequirement | undefined>();
    needs.set(view.dataCenterOf(view.self), undefined);
    for (const proposal of this.#proposals) {
      const { home } = proposal;
      if (originOf(proposal) === undefined || !needsCheck(proposal)) continue;
      if (!needs.has(home)) {
        needs.set(home, requirementOfHomeCheck(this.#leader, this.#reads.keyspace, home));
      }
      const need = needs.get(home);
      if (need === undefined) continue;
      (this.#far ??= new Map()).set(proposal, { proposal, need, records: new Set() });
    }
  }

  /** Returns the empty set in which a far command collects the keys that it uses. */
  beginCommand(proposal: Proposal): Set<BatchRecord> | undefined {
    const records = this.#far?.get(proposal)?.records;
    records?.clear();
    return records;
  }

  /** Merges the copies that the home checks have found. Returns whether any value has changed. */
  learn(executed: readonly Proposal[]): boolean {
    if (this.#far === undefined) return false;
    const newer = new ByteWriter();
    for (const { proposal, records } of this.#farAmong(executed)) {
      for (const record of records) {
        for (const copy of homeCheckOf(proposal)?.find(record.name)?.copies ?? []) {
          if (this.#hasCopy(record, copy)) continue;
          (this.#learned ??= new Set()).add(copy);
          writeItem(newer, record.slot, record.at.key, copy.encoded);
        }
      }
    }
    return this.#reads.learn([newer.view()]);
  }

  /** Returns the commands that may have missed an acknowledged write of their homes. */
  listUnchecked(executed: readonly Proposal[]): FarCommand[] {
    return this.#farAmong(executed).filter((command) => !this.#isChecked(command));
  }

  /** Makes the batch's own check cover all homes, also for the keys that it has checked. */
  includeAll(): void {
    this.#far = undefined;
    this.need = requirementOfCheck(this.#leader, this.#reads.keyspace, this.#proposals);
    this.#reads.checkKeysAgain();
  }

  /**
   * Returns how many far members count towards the quorum of the batch's next check, because they
   * have checked its keys in a home check. Such a check must have begun in this leadership and in
   * this topology, so that it has met every entry which the leader may have skipped.
   */
  countFarCheckers(executed: readonly Proposal[]): number {
    const far = this.#far;
    if (far === undefined || far.size < this.#proposals.filter(needsCheck).length) return 0;
    const { beganMs, context, term } = this.#leader;
    const { view } = context;
    const commands = this.#farAmong(executed);
    if (view.isMigrating) return 0;
    let count = Number.POSITIVE_INFINITY;
    for (const { need, proposal } of far.values()) {
      const check = homeCheckOf(proposal);
      if (check?.epoch !== view.epoch || check.beganMs <= beganMs || check.term > term) return 0;
      if (!isMetBy(need, check.members, view)) return 0;
      count = Math.min(count, check.members.length);
    }
    const used = new Set(commands.flatMap(({ records }) => [...records]));
    return this.#reads.unchecked.every((record) => used.has(record)) ? count : 0;
  }

  #farAmong(executed: readonly Proposal[]): FarCommand[] {
    const far = this.#far;
    if (far === undefined) return [];
    const commands = executed.flatMap((proposal) => far.get(proposal) ?? []);
    // A wake-up is not executed. It has the batch look at the key of its queue.
    for (const command of far.values()) {
      if (!(command.proposal instanceof Wakeup)) continue;
      const record = this.#reads.records.get(command.proposal.waitQueue.key.name);
      if (record?.state === 'read') commands.push({ ...command, records: new Set([record]) });
    }
    return commands;
  }

  #isChecked({ need, proposal, records }: FarCommand): boolean {
    if (records.size === 0) return true;
    const check = homeCheckOf(proposal);
    if (check === undefined || !isMetBy(need, check.members, this.#leader.context.view)) {
      return false;
    }
    for (const record of records) {
      const checked = check.find(record.name);
      if (checked === undefined || !hasSeen(record, checked.context)) return false;
      if (!checked.copies.every((copy) => this.#hasCopy(record, copy))) return false;
    }
    return true;
  }

  /** A merge that changes no value leaves the context of the record as it is. */
  #hasCopy(record: BatchRecord, copy: FoundCopy): boolean {
    return hasSeen(record, copy.context) || this.#learned?.has(copy) === true;
  }
}

function needsCheck({ command }: Proposal): boolean {
  return command.kind !== 'barrier';
}

function originOf(proposal: Proposal): Origin | undefined {
  return (proposal instanceof Wakeup ? proposal.first : proposal).origin;
}

function homeCheckOf(proposal: Proposal): HomeCheck | undefined {
  const origin = originOf(proposal);
  return origin?.repeatedCheck ?? origin?.homeCheck;
}

function hasSeen({ object }: BatchRecord, context: VersionVector): boolean {
  return object !== undefined && descends(object.context, context);
}
