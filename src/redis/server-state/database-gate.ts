// The server's part of SWAPDB (topology/database-swap.ts). While two databases are closed, their
// commands wait before they start, and the gate reports when the earlier commands have ended. After
// the swap, it gives each session the keyspace that its database number then stands for.
//
// When a keyspace is dropped, the gate takes it from the sessions, because they know only its
// number, which a later keyspace may get. Every node sees the drop before the number is free.
//
// A snapshot also asks the gate which commands are running (keyspace/snapshot/).

import { KvorumError } from '../../base/errors.ts';
import { type Clock, sleep, type Timer } from '../../base/host/host.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Store } from '../../cluster/node/store.ts';
import {
  databaseOf,
  isCalled,
  isPlainDatabase,
  type Keyspace,
} from '../../dynamo/protocol/keyspace.ts';
import type { CommandSpec } from '../commands/command-spec.ts';
import { usesSelectedKeyspace } from '../commands/permissions.ts';
import { error } from '../commands/replies/reply.ts';
import type { Tracking } from '../services/tracking/tracking.ts';
import type { BlockedClients } from '../sessions/blocked-clients.ts';
import type { Session } from '../sessions/session.ts';

/** Commands fail after this time. The controller ends an abandoned swap sooner, if it can. */
const HOLD_MS_MAX = 10_000;
const POLL_MS = 10;

export const DATABASE_CLOSED = new KvorumError(
  'NO_ANSWER',
  'the database is closed until this node learns the outcome of a SWAPDB',
  'Nothing was done. Try again, or use another node.',
);

interface Server {
  readonly blockedClients: BlockedClients;
  readonly clock: Clock;
  readonly tracking: Tracking;
}

/** See ClientCommand. */
interface CommandState {
  readonly spec: CommandSpec | undefined;
  readonly stage: 'arrived' | 'running' | 'answered' | 'finished';
}

export interface SessionCommands {
  /** Whether the session runs a command in a closed database. */
  readonly isBusy: () => boolean;
  /** Returns the commands in the session's pipeline, in their order. */
  readonly list: () => Iterable<CommandState>;
}

export class DatabaseGate {
  /** Whether any database is closed. */
  isClosing = false;
  /** Called with the database number of a keyspace that has been dropped. */
  onDrop: ((database: number) => void) | undefined;
  /** Must end a session whose command would go on in the successor of a dropped keyspace. */
  disconnect: ((session: Session) => void) | undefined;
  readonly #store: Pick<Store, 'keyspaces' | 'servers'>;
  readonly #server: Server;
  #keyspaces: readonly Keyspace[];
  #closing: Store['servers']['closing'];
  /** Set while commands wait for the end of the closing. */
  #hold: (PromiseWithResolvers<void> & { readonly timer: Timer }) | undefined;
  readonly #sessions = new Map<Session, SessionCommands>();
  /** The sessions whose blocking command has left its leader until the databases are open. */
  readonly #suspended = new Set<Session>();
  /** The keyspaces that sessions have selected by name while the node was starting. */
  readonly #unverified = new Map<Session, Keyspace>();
  /** The number of running HTTP requests, by keyspace number. */
  readonly #requests: number[] = [];

  constructor(store: Pick<Store, 'keyspaces' | 'servers'>, server: Server) {
    this.#store = store;
    this.#server = server;
    this.#keyspaces = store.keyspaces;
    store.servers.databaseUsers = this;
    this.follow();
  }

  add(session: Session, commands: SessionCommands): void {
    this.#sessions.set(session, commands);
    this.select(session, 0);
  }

  remove(session: Session): void {
    this.#sessions.delete(session);
    this.#unverified.delete(session);
  }

  select(session: Session, database: number): void {
    session.database = database;
    session.keyspace = keyspaceAt(this.#store.keyspaces, database);
    session.whyNoKeyspace = undefined;
    this.#unverified.delete(session);
  }

  /**
   * Records a selection by name on a starting node. Its configuration may still list a keyspace
   * that has been dropped, with a number that belongs to another keyspace.
   */
  verifyLater(session: Session, keyspace: Keyspace): void {
    if (!isPlainDatabase(keyspace)) this.#unverified.set(session, keyspace);
  }

  isClosed(keyspace: KeyspaceNumber): boolean {
    return this.#closing?.keyspaces.includes(keyspace) === true;
  }

  /** Whether a command of the session may use a closed database when it runs. */
  affects(command: CommandSpec, { keyspace }: Session): boolean {
    if (!this.isClosing) return false;
    if (command.traits.crossesKeyspaces) return true;
    return this.isClosed(keyspace) && usesSelectedKeyspace(command);
  }

  /** Whether a command must not start. Between MULTI and EXEC it is only queued, so it may. */
  stops(command: CommandSpec, session: Session): boolean {
    if (!this.affects(command, session)) return false;
    return session.transaction === undefined || command.traits.transactionStep === 'commit';
  }

  /** Returns a promise if the command must wait, and must then be checked again. */
  pauseOf(command: CommandSpec, session: Session): Promise<void> | undefined {
    return this.stops(command, session) ? this.#hold?.promise : undefined;
  }

  /** Waits a moment on behalf of a blocking command, which meanwhile does not count as running. */
  async suspend(session: Session): Promise<void> {
    this.#suspended.add(session);
    await sleep(this.#server.clock, POLL_MS);
    this.#suspended.delete(session);
  }

  /** Runs a request without a session once its keyspace is open. Rejects with DATABASE_CLOSED. */
  async run<Result>(nameOrNumber: string, request: () => MaybePromise<Result>): Promise<Result> {
    const { number } = this.#store.keyspaces.find((each) => isCalled(each, nameOrNumber)) ?? {};
    if (number === undefined) return await request();
    if (this.isClosed(number)) {
      if (this.#hold === undefined) throw DATABASE_CLOSED;
      await this.#hold.promise;
      return await this.run(nameOrNumber, request);
    }
    this.#requests[number] = (this.#requests[number] ?? 0) + 1;
    try {
      return await request();
    } finally {
      this.#requests[number] -= 1;
    }
  }

  isDrained(): boolean {
    if (this.#closing?.keyspaces.some((number) => this.#requests[number])) return false;
    return this.#sessions.entries().every(([session, { isBusy }]) => {
      return this.#suspended.has(session) || !isBusy();
    });
  }

  hasUnfinishedWrites(): boolean {
    for (const { list } of this.#sessions.values()) {
      for (const { spec, stage } of list()) {
        if (spec === undefined || stage === 'answered' || stage === 'finished') continue;
        if (spec.flags.includes('blocking')) break;
        if (spec.flags.includes('write')) return true;
      }
    }
    return false;
  }

  findCompoundWrite(): string | undefined {
    for (const { list } of this.#sessions.values()) {
      for (const { spec, stage } of list()) {
        const isRunning = spec !== undefined && stage === 'running';
        if (isRunning && spec.traits.writesInSteps) return spec.name;
      }
    }
    return undefined;
  }

  follow(): void {
    const before = this.#keyspaces;
    const after = this.#store.keyspaces;
    this.#keyspaces = after;
    if (after !== before) {
      for (const dropped of listMissing(before, after)) this.#forget(dropped);
      for (const added of listMissing(after, before)) this.#endOldCommands(added);
      this.#verifySelections(after);
      this.#renumber(before, after);
    }
    const { closing } = this.#store.servers;
    if (closing?.id === this.#closing?.id) return;
    this.#closing = closing;
    this.isClosing = closing !== undefined;
    this.release();
    if (closing === undefined) return;
    const { blockedClients, clock, tracking } = this.#server;
    const timer = clock.after(HOLD_MS_MAX, () => this.release());
    this.#hold = { ...Promise.withResolvers<void>(), timer };
    blockedClients.interruptAll();
    // The swap may be acknowledged before this node learns of it.
    tracking.invalidateAll();
  }

  /** Lets the waiting commands go on. They fail if their database is still closed. */
  release(): void {
    this.#hold?.timer.cancel();
    this.#hold?.resolve();
    this.#hold = undefined;
  }

  #forget(dropped: Keyspace): void {
    const database = databaseOf(dropped);
    const why = `keyspace ${database} has been dropped`;
    for (const session of this.#sessions.keys()) {
      const isSelected = session.database === database;
      if (isSelected) session.whyNoKeyspace = why;
      if (isSelected || session.transaction?.uses(dropped.number)) {
        session.transaction?.rejectUnsupported(error(`ERR ${why} [NO_SUCH_KEYSPACE]`));
      }
      for (const [name, key] of session.watched) {
        if (key.keyspace === dropped.number) session.watched.set(name, { ...key, isSwapped: true });
      }
    }
    this.#server.tracking.invalidateAll();
    this.onDrop?.(database);
  }

  /** A long reply is read from its keyspace only as fast as the client takes it. */
  #endOldCommands(added: Keyspace): void {
    for (const [session, { list }] of this.#sessions) {
      if (session.whyNoKeyspace === undefined || session.database !== databaseOf(added)) continue;
      const isRunning = Iterator.from(list()).some(({ spec, stage }) => {
        return spec !== undefined && stage !== 'arrived' && usesSelectedKeyspace(spec);
      });
      if (isRunning) this.disconnect?.(session);
    }
  }

  #verifySelections(keyspaces: readonly Keyspace[]): void {
    for (const [session, selected] of this.#unverified) {
      const { name } = keyspaces.find((each) => databaseOf(each) === databaseOf(selected)) ?? {};
      if (name === selected.name) continue;
      session.whyNoKeyspace = `the keyspace "${selected.name}" has been dropped or renamed`;
    }
    this.#unverified.clear();
  }

  #renumber(before: readonly Keyspace[], after: readonly Keyspace[]): void {
    const moves = new Map(
      before.map((each) => [each.number, keyspaceAt(after, databaseOf(each), each.number)]),
    );
    if (moves.entries().every(([from, to]) => from === to)) return;
    const renumber = (number: KeyspaceNumber) => moves.get(number) ?? number;
    for (const session of this.#sessions.keys()) {
      session.keyspace = keyspaceAt(after, session.database, session.keyspace);
      session.transaction?.renumber(renumber);
      for (const [name, key] of session.watched) {
        const isSwapped = renumber(key.keyspace) !== key.keyspace;
        if (isSwapped) session.watched.set(name, { ...key, isSwapped });
      }
    }
    this.#server.tracking.invalidateAll();
  }
}

/** Returns the keyspaces whose database numbers no keyspace of `others` has. */
function listMissing(keyspaces: readonly Keyspace[], others: readonly Keyspace[]): Keyspace[] {
  const databases = new Set(others.map(databaseOf));
  return keyspaces.filter((each) => !databases.has(databaseOf(each)));
}

/** Returns the keyspace of a database, or `dropped` if the database is not served. */
function keyspaceAt(keyspaces: readonly Keyspace[], database: number, dropped = database) {
  const found = keyspaces.find((each) => databaseOf(each) === database);
  return found?.number ?? (dropped as KeyspaceNumber);
}
