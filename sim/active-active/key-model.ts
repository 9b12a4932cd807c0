// The model of one key in an active-active keyspace. It shares no code with the product's merge,
// and decides from the clients' history alone whether a read may have returned its elements:
//
// - A write that the read must have seen is there, unless a removal may have seen it, or a DEL or
//   another write of its element may be later.
// - A write is gone if a removal or a write that the read must have seen must have seen it, or if
//   such a DEL must be later.
//
// A string is a key with one element. Each increment of a counter has a decimal digit of its own,
// so a total tells how often each has counted, and an increment is judged like a write.

import {
  describeRequest,
  mayHaveSeen,
  mustBeLater,
  mustHaveSeen,
  type ReportViolation,
  type Request,
} from './history.ts';

export type Effect =
  | { readonly kind: 'write'; readonly element: string; readonly value: string }
  | { readonly kind: 'increment'; readonly element: string; readonly digit: number }
  /** The element is undefined for a pop without a reply. */
  | { readonly kind: 'removal'; readonly element: string | undefined }
  | { readonly kind: 'delete'; readonly hasFoundKey: boolean };

/** Maps the names of the elements to their values. */
export type Elements = ReadonlyMap<string, string>;

type Change = Effect & { readonly request: Request };
type Addition = Extract<Change, { kind: 'write' | 'increment' }>;

interface Read {
  readonly request: Request;
  readonly elements: Elements;
  /** Whether the replicas had converged. */
  readonly isAtRest: boolean;
}

export class KeyModel {
  readonly #report: ReportViolation;
  readonly #changes: Change[] = [];
  readonly #uncheckedReads: Read[] = [];

  constructor(report: ReportViolation) {
    this.#report = report;
  }

  addChange(request: Request, effect: Effect): void {
    if (request.outcome !== 'refused') this.#changes.push({ ...effect, request });
  }

  addRead(read: Read): void {
    this.#uncheckedReads.push(read);
  }

  /** Checks the new reads. No request may be under way. */
  check(): void {
    for (const read of this.#uncheckedReads.splice(0)) {
      const changes = this.#changes.filter(({ request }) => mayHaveSeen(read.request, request));
      const names = changes.filter(isAddition).map(({ element }) => element);
      for (const element of new Set([...names, ...read.elements.keys()])) {
        const relevant = changes.filter((change) => concerns(change, element));
        new ElementCheck(read, element, relevant, this.#report).run();
      }
    }
  }
}

/** Judges what one read has returned for one element. */
class ElementCheck {
  readonly #read: Read;
  readonly #element: string;
  /** The changes of the element that the read may have seen. */
  readonly #changes: readonly Change[];
  /** The changes that it must have seen. */
  readonly #seen: readonly Change[];
  readonly #report: ReportViolation;

  constructor(read: Read, element: string, changes: readonly Change[], report: ReportViolation) {
    this.#read = read;
    this.#element = element;
    this.#changes = changes;
    this.#seen = changes.filter(({ request }) => mustHaveSeen(read.request, request));
    this.#report = report;
  }

  run(): void {
    const value = this.#read.elements.get(this.#element);
    if (this.#changes.some(({ kind }) => kind === 'increment')) this.#checkTotal(value ?? '0');
    else if (value !== undefined) this.#checkValue(value);
    else for (const write of this.#seen.filter(isAddition)) this.#checkAbsence(write);
  }

  #checkValue(value: string): void {
    const writes = this.#changes.filter((each) => each.kind === 'write' && each.value === value);
    const last = writes.at(-1);
    if (last === undefined) {
      this.#object('unknown value', 'which no write explains');
      return;
    }
    // All additions of a set's member have the same value.
    const remaining = writes.filter((write) => this.#findRemover(write) === undefined);
    if (remaining.length === 0) {
      this.#object('returned element', 'although it was removed by', this.#findRemover(last));
      return;
    }
    const winner = this.#seen.find((rival) => {
      if (rival.kind !== 'write' || rival.value === value) return false;
      return remaining.every((write) => this.#mustHide(rival, write));
    });
    if (winner !== undefined) this.#object('wrong winner', 'instead of the value of', winner);
  }

  #checkTotal(total: string): void {
    const counts = [...total].reverse().map(Number);
    const increments = this.#changes.filter((change) => change.kind === 'increment');
    const isExplained = (count: number, digit: number) => {
      return count === 0 || (count > 0 && increments.some((each) => each.digit === digit));
    };
    if (!counts.every(isExplained)) this.#object('unknown value', 'which no increments explain');
    for (const increment of increments) {
      const count = counts[increment.digit] ?? 0;
      if (count > 1) this.#object('doubled increment', 'which repeats', increment);
      if (count === 0 && this.#seen.includes(increment)) this.#checkAbsence(increment);
      const remover = count === 0 ? undefined : this.#findRemover(increment);
      if (remover === undefined) continue;
      this.#object('returned element', `although digit ${increment.digit} was reset by`, remover);
    }
  }

  #checkAbsence(addition: Change): void {
    if (this.#mayBeRemoved(addition)) return;
    this.#object(this.#read.isAtRest ? 'lost write' : 'missed write', 'without', addition);
  }

  /** Whether the read cannot return the value of `write`, because of `rival`. */
  #mustHide(rival: Change, write: Change): boolean {
    if (mustHaveSeen(rival.request, write.request)) return true;
    // The loser of two concurrent writes reappears if only the winner is removed.
    return mustBeLater(rival.request, write.request) && !this.#mayBeRemoved(rival);
  }

  #mayBeRemoved({ request: added }: Change): boolean {
    return this.#changes.some(({ kind, request }) => {
      if (kind === 'delete') return !mustBeLater(added, request);
      return kind === 'removal' && mayHaveSeen(request, added);
    });
  }

  /** Returns a change that must have removed an addition for this read. */
  #findRemover(addition: Change): Change | undefined {
    return this.#seen.find((change) => {
      if (change.kind === 'removal') return mustHaveSeen(change.request, addition.request);
      if (change.kind !== 'delete' || !change.hasFoundKey) return false;
      // A DEL that has not seen them spares a logged string, and a total that grows afterwards.
      const isSpared = addition.kind === 'increment' || addition.request.needsMajority;
      const isOrdered = isSpared ? mustHaveSeen : mustBeLater;
      return isOrdered(change.request, addition.request);
    });
  }

  #object(rule: Parameters<ReportViolation>[0], reason: string, cause?: Change): void {
    const { elements, request } = this.#read;
    const found = `${this.#element} = ${elements.get(this.#element) ?? 'nothing'}`;
    const end = cause === undefined ? reason : `${reason} ${describeRequest(cause.request)}`;
    this.#report(rule, `${describeRequest(request)} has returned ${found}, ${end}`);
  }
}

function isAddition(change: Change): change is Addition {
  return change.kind === 'write' || change.kind === 'increment';
}

function concerns(change: Change, element: string): boolean {
  return change.kind === 'delete' || (change.element ?? element) === element;
}
