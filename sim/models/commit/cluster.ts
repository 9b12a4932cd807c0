// The state of the commit model: three groups with one key each, and the clients' transactions on
// the real coordinator. The key `a` may migrate from g0 to g1, after which g0 leaves the cluster.

import type {
  Decision,
  Grant,
  Intent,
} from '../../../src/dynamo/protocol/messages/commit-messages.ts';
import { abort, decide, finish, type Part, recover } from '../../../src/log/commit/coordinator.ts';
import { encodeWrites, Group, type Surroundings, slotKeyOf } from './group.ts';
import { History, KEYS, type Key, type Operation, type Values } from './history.ts';
import {
  type Exchange,
  indexOfGroup,
  type Message,
  type ModelProcedure,
  Network,
} from './network.ts';

/** The procedures under test. A canary replaces one of them. */
export const COORDINATOR = { abort, decide, finish, recover };
export type Coordinator = typeof COORDINATOR;

/** The keys of a transaction in the order of their use. It writes the keys in upper case. */
export type Program = string;

export interface Setup {
  readonly programs: readonly Program[];
  /** Whether all transactions have the same age, so that their ids break the tie. */
  readonly hasEqualAges?: boolean;
  /** The indexes of the programs that do not use a parallel commit. */
  readonly sequential?: readonly number[];
  /** The indexes of the programs whose first attempt waits for no lock. */
  readonly nonWaiting?: readonly number[];
  /** Whether a `commit` or `forget` also names the transactions of its kind that are under way. */
  readonly combines?: boolean;
  readonly coordinator?: Coordinator | undefined;
}

interface Attempt {
  readonly index: number;
  readonly neverWaits: boolean;
  readonly operation: Operation;
}

type Shares = Map<Group, { readonly grant: Grant; readonly values: Values }>;

export class Cluster implements Surroundings {
  readonly history = new History();
  readonly network = new Network();
  readonly groups = KEYS.map((_, index) => new Group(this, index));
  /** The attempts whose coordinators renew their leases. */
  readonly running = new Set<string>();
  /** The indexes of the programs that have not begun. */
  readonly unstarted: number[];
  flushedTerm = 0;
  /** `decided`: all but g0 know the new topology. `known`: g0 knows it too. */
  migration: 'none' | 'decided' | 'known' | 'handed over' | 'finished' = 'none';
  readonly #setup: Setup;
  readonly #coordinator: Coordinator;

  constructor(setup: Setup) {
    this.#setup = setup;
    this.#coordinator = setup.coordinator ?? COORDINATOR;
    this.unstarted = [...setup.programs.keys()];
  }

  get mayMigrate(): boolean {
    const { isIdle, leader } = this.groups[0] as Group;
    if (this.migration === 'known') return isIdle && leader.participant.mayPassBarrier(1);
    return this.migration !== 'finished';
  }

  executes(group: Group, key: Key): boolean {
    if (key !== 'a') return group === this.groupOf(key);
    if (group === this.groups[0]) return group.epoch === 0;
    return group === this.groups[1] && ['handed over', 'finished'].includes(this.migration);
  }

  /** Returns the group that a coordinator asks for the key. */
  groupOf(key: Key): Group {
    return this.groups[key === 'a' && this.migration !== 'none' ? 1 : KEYS.indexOf(key)] as Group;
  }

  /** Takes the next step of the migration. */
  migrate(): void {
    const former = this.groups[0] as Group;
    if (this.migration === 'none') {
      for (const group of this.groups.slice(1)) group.epoch = 1;
      this.migration = 'decided';
    } else if (this.migration === 'decided') {
      former.epoch = 1;
      this.migration = 'known';
    } else if (this.migration === 'known') this.migration = 'handed over';
    else {
      former.hasLeft = true;
      this.migration = 'finished';
    }
  }

  /** Ends all terms and erases their writes. A real flush is repeated until it has that effect. */
  flush(): void {
    this.flushedTerm = Math.max(...this.groups.map(({ leader }) => leader.term));
    for (const group of this.groups) {
      group.changeLeader({ keptCount: group.uncommittedCount, term: this.flushedTerm + 1 });
    }
    this.history.flush();
  }

  deliver(message: Message): void {
    const { exchange, reply } = message;
    this.network.messages.delete(message);
    if (reply !== undefined) this.network.receive(exchange, reply);
    else if (this.#setup.combines) this.#deliverCombined(exchange);
    else this.groups[indexOfGroup(exchange.group)]?.handle(exchange);
  }

  #deliverCombined(exchange: Exchange): void {
    const { kind } = exchange.request;
    const isCompletion = kind === 'commit' || kind === 'forget';
    const further = isCompletion ? this.network.takeRequestsLike(exchange) : [];
    this.groups[indexOfGroup(exchange.group)]?.handle(exchange, further);
  }

  /** The recovery outlives the term, as on a leader that has not learned of its successor. */
  recover(group: Group, record: Intent | Decision): void {
    const procedure = this.#coordinator.recover(group.id, record) as ModelProcedure<void>;
    this.network.start(`the recovery of ${record.id} at ${group.name}`, procedure);
  }

  startTransaction(): void {
    const index = this.unstarted.shift() as number;
    this.network.start(`the coordinator of T${index}`, this.#transact(index));
  }

  /** Makes attempts with the same age, until an attempt is not aborted. */
  *#transact(index: number): ModelProcedure<void> {
    for (let neverWaits = this.#setup.nonWaiting?.includes(index) ?? false; ; neverWaits = false) {
      const operation = this.history.begin(`T${index}`);
      this.running.add(operation.name);
      try {
        yield* this.#attempt({ index, neverWaits, operation });
      } finally {
        this.running.delete(operation.name);
      }
      if (operation.outcome !== 'aborted') return;
    }
  }

  *#attempt(attempt: Attempt): ModelProcedure<void> {
    const { index, operation } = attempt;
    const coordinator = this.#coordinator;
    const { name: id } = operation;
    const shares: Shares = new Map();
    if (!(yield* this.#execute(attempt, shares))) {
      this.history.end(operation, 'aborted');
      const groups = Array.from(shares.keys(), (group) => group.id);
      return yield* coordinator.abort(id, groups) as ModelProcedure<void>;
    }
    const parts = Array.from(shares, ([group, { grant, values }]): Part => {
      return { group: group.id, grant, writes: encodeWrites({ name: id, values }) };
    });
    const transaction = { id, parts, isParallel: !this.#setup.sequential?.includes(index) };
    const deciding = coordinator.decide(transaction) as ModelProcedure<Operation['outcome']>;
    this.history.end(operation, yield* deciding);
    yield* coordinator.finish(transaction, operation.outcome) as ModelProcedure<void>;
  }

  /** Locks and reads one key after another, like a script. Returns whether it has got them all. */
  *#execute({ index, neverWaits, operation }: Attempt, shares: Shares): ModelProcedure<boolean> {
    const { name: id, reads, writes } = operation;
    const sinceMs = this.#setup.hasEqualAges ? 0 : index;
    for (const letter of this.#setup.programs[index] as Program) {
      const key = letter.toLowerCase() as Key;
      const group = this.groupOf(key);
      const values = shares.get(group)?.values ?? {};
      const keys = [slotKeyOf(key)];
      while (reads[key] === undefined) {
        const grant = shares.get(group)?.grant;
        const request = { kind: 'lock', id, grant, sinceMs, keys, collectionCount: 0 } as const;
        const [reply] = yield [
          { group: group.id, request: neverWaits ? { ...request, neverWaits } : request },
        ];
        if (typeof reply !== 'object') return false;
        shares.set(group, { grant: reply.grant, values });
        if (reply.value !== undefined) reads[key] = reply.value;
        else if (neverWaits) return false;
      }
      if (letter === key) continue;
      writes[key] = `${reads[key]}${id};`;
      values[key] = writes[key];
    }
    return true;
  }
}
