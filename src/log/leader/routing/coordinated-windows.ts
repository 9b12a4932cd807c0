// Chooses the proposals that this node coordinates (cross-group/) instead of sending them to a
// leader: transactions with keys of several replica groups, and pipelines that often change groups.
// Such a pipeline keeps its order because its window commits as one transaction.

import type { Slot } from '../../../base/ids.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import type { Group } from '../log/group.ts';
import type { Groups } from '../log/groups.ts';
import type { LogContext } from '../log/log-context.ts';
import type { ClientQueue } from '../proposals/client-queue.ts';
import { type Proposal, waitOf } from '../proposals/proposal.ts';

/** A commit across groups takes about as long as this many windows within single groups. */
const WINDOWS_PER_COMMIT = 3;
/** A window takes no further proposal beyond this size. */
const WINDOW_BYTES = 1024 * 1024;

interface WindowDependencies {
  readonly context: Pick<LogContext, 'partitioning' | 'view'>;
  readonly groups: Groups;
  readonly isAvailable: (proposal: Proposal, group: Group) => boolean;
}

export class CoordinatedWindows {
  readonly #dependencies: WindowDependencies;

  constructor(dependencies: WindowDependencies) {
    this.#dependencies = dependencies;
  }

  /** Whether no single leader can execute the proposal. */
  spansGroups(proposal: Proposal): boolean {
    const { needsCoordination, otherSlots } = proposal.request;
    if (needsCoordination) return true;
    if (otherSlots === undefined || !this.#mayCoordinate(proposal)) return false;
    if (otherSlots === 'refused') return true;
    const first = this.#groupOf(proposal);
    return this.#declaredGroupsOf(proposal).some((group) => group !== first);
  }

  /** Whether the proposals from `first` on would need many windows, one after the other. */
  changesGroupsOften(first: Proposal): boolean {
    if (first.queue.kind !== 'connection' || first.next === undefined) return false;
    if (first.isLarge || !this.#mayCoordinate(first)) return false;
    // Only a leader can compare the versions of a linearizable keyspace with a cutoff.
    const { view } = this.#dependencies.context;
    if (first.issuer.cutoff !== undefined && view.keyspace(first.keyspace).isLinearizable)
      return false;
    let windowCount = 1;
    let previous = first;
    for (let next: Proposal | undefined = first.next; next !== undefined; next = next.next) {
      if (next.isDone) continue;
      if (next.state !== 'waiting' || !mayFollow(first, next)) return false;
      const areOrderedByKey = previous.request.isOrderedByKey && next.request.isOrderedByKey;
      if (!areOrderedByKey && this.#groupOf(next) !== this.#groupOf(previous)) windowCount += 1;
      if (windowCount > WINDOWS_PER_COMMIT) return true;
      previous = next;
    }
    return false;
  }

  /** Takes a window from an idle queue. It is empty if the first proposal cannot use the log. */
  take(queue: ClientQueue, nowMs: number): Proposal[] {
    const window: Proposal[] = [];
    let bytes = 0;
    queue.isCoordinated = true;
    for (let next = queue.peek(nowMs); next !== undefined; next = queue.peek(nowMs)) {
      const first = window[0];
      if (first !== undefined && (bytes >= WINDOW_BYTES || !mayFollow(first, next))) break;
      if (!this.#isAvailable(next)) break;
      next.markQueued();
      next.markSent();
      window.push(next);
      if (next.command.kind === 'transaction') bytes += next.command.transaction.length;
    }
    return window;
  }

  #mayCoordinate(proposal: Proposal): boolean {
    const { partitioning } = this.#dependencies.context;
    return isOrdinaryTransaction(proposal) && partitioning.commitsAcrossGroups(proposal.keyspace);
  }

  /** A proposal that needs the log learns of its further groups when it asks for its locks. */
  #isAvailable(proposal: Proposal): boolean {
    const { isAvailable } = this.#dependencies;
    const { otherSlots, runDirectly } = proposal.request;
    if (!isAvailable(proposal, this.#groupOf(proposal))) return false;
    if (otherSlots === undefined || runDirectly === undefined) return true;
    return this.#declaredGroupsOf(proposal).every((group) => isAvailable(proposal, group));
  }

  #groupOf({ command, keyspace }: Proposal): Group {
    return this.#dependencies.groups.ofSlot(keyspace, (command as { readonly slot: Slot }).slot);
  }

  *#declaredGroupsOf({ keyspace, request }: Proposal): Generator<Group> {
    const { groups } = this.#dependencies;
    for (const key of request.listKeys?.() ?? []) yield groups.ofSlot(keyspace, slotOf(key));
  }
}

function isOrdinaryTransaction(proposal: Proposal): boolean {
  if (proposal.directKey !== undefined) return false;
  return proposal.command.kind === 'transaction' && waitOf(proposal) === undefined;
}

function mayFollow(first: Proposal, next: Proposal): boolean {
  return isOrdinaryTransaction(next) && next.keyspace === first.keyspace && !next.isLarge;
}
