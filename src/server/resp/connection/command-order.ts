// Decides which commands of one connection may run concurrently. A client that pipelines `SET a 1;
// GET a` must read its own write although both commands wait for other nodes, while a pipeline over
// many keys must not wait at all.
//
//   key a:  [SET] → [GET GET] → [INCR] → …    one group runs; the next starts when it is done
//   key b:  [GET]                             groups of other keys run at the same time
//
// - read, write: starts when its group is the first on each of its keys. Consecutive reads share a
//   group; each write has its own. Two in-flight writes to a key could be reordered, because the
//   first may be retried or written by another node.
// - sequenced (INCR, MSET, and a GET behind them): gets a place in the connection's client queue,
//   from which the router takes it to the leader in its order. It waits for all earlier commands
//   without such a place, and all later reads and writes wait for it.
// - ordered (INCR with `order = "key"`): gets such a place too, but waits like a write, only for
//   the commands on its key. Consecutive ordered commands share a group.
// - transaction (MULTI, EXEC, EVAL): may use any key, and goes to the leader in the same way. It
//   waits for all earlier commands that do not, and all later commands that do not wait for it.
// - barrier (SCAN, SELECT, AUTH): waits until all earlier commands have finished; all later
//   commands wait until it has finished.
// - query (FT.SEARCH): like a barrier, but consecutive queries run at the same time.
// - free (INFO, QUIT): starts after all earlier commands have started, and before any later command
//   starts. It also waits for transactions, and for the handlers of deferred commands.
// - queued (after MULTI, or rejected): free, but without those two waits.
// - modifier (CLIENT CACHING, CLIENT REPLY): like a queued command. It applies to the command that
//   starts next, so the command behind it is never overtaken.
// - observer (KV.SCAN): free, but waits until the earlier keyed commands have finished.
// - deferred (PUBLISH, PING): starts at once, and only its handler waits (deferred-commands.ts).
//
// A command can also wait for earlier requests on the fast path. It keeps its position, and does
// not start before noteFastPathEnd() is called.

import { ClientQueue } from '../../../log/leader/proposals/client-queue.ts';
import { keyHash } from '../../../redis/commands/command-keys.ts';
import type {
  Claim,
  ClientCommand,
  Effect,
  KeyGroup,
} from '../../../redis/routing/client-command.ts';
import { KeyGroups } from './key-groups.ts';

export function isKeyed(claim: Claim): claim is Effect {
  return claim === 'ordered' || claim === 'read' || claim === 'write';
}

function hasPlace(claim: Claim): boolean {
  return claim === 'sequenced' || claim === 'ordered' || claim === 'transaction';
}

const NOTHING: readonly never[] = [];
/** A query holds its whole reply in memory, so a connection runs at most this many at once. */
export const RUNNING_QUERIES_MAX = 32;

export class CommandOrder {
  readonly #queue = new ClientQueue('connection');
  /** The last command group of each key. Only the first group of a key runs. */
  readonly #lastGroups: KeyGroups<KeyGroup>;
  /** Commands that wait behind a barrier or a free command, and are in no group yet. */
  #held: ClientCommand[] = [];
  #unfinished = 0;
  #waiting = 0;
  /** Number of admitted commands that have no place in the client queue, and are not deferred. */
  #unordered = 0;
  /** Number of admitted keyed commands. */
  #keyed = 0;
  /** Number of transactions that are admitted, and that are admitted or held. */
  #admittedTransactions = 0;
  #transactions = 0;
  #admittedSequenced = 0;
  /** Number of sequenced commands, admitted or held: all of them, and the plain commands. */
  #sequenced = 0;
  #plainSequenced = 0;
  /** Number of commands with a place in the client queue that are no instant reads. */
  #forLeader = 0;
  #lastAdmittedClaim: Claim | undefined;
  /** The command behind a modifier, while it waits for its keys. */
  #modified: ClientCommand | undefined;
  /** Whether a barrier or a query is running. */
  #isBarrierRunning = false;

  /** `seed` seeds the hash table and must not be guessable by clients. */
  constructor(seed: number) {
    this.#lastGroups = new KeyGroups(seed);
  }

  /** Whether all commands have finished, so that the next command may start immediately. */
  get isIdle(): boolean {
    return this.#unfinished === 0 && this.#held.length === 0;
  }

  /** See ClientQueue.isCoordinated. */
  get isCoordinated(): boolean {
    return this.#queue.isCoordinated && this.#unordered === 0;
  }

  /** Whether all admitted commands have a place in the client queue, or are deferred. */
  get isOnlyForLeader(): boolean {
    return this.#unordered === 0;
  }

  /** Whether a command that arrives must wait, whatever its claim. */
  get isHolding(): boolean {
    return this.#held.length > 0 || this.#modified !== undefined;
  }

  /**
   * Whether a plain command should be sequenced instead of waiting. Other plain commands are no
   * reason for that, or a busy connection would never return to the fast path.
   */
  get isSequencing(): boolean {
    return this.#transactions > 0 || this.#sequenced > this.#plainSequenced;
  }

  /** Whether a command on this key would start at once, whatever its effect. */
  isKeyFree(key: Buffer): boolean {
    if (this.#isBarrierRunning || this.#held.length > 0 || this.#transactions > 0) return false;
    if (this.#sequenced > 0) return false;
    return this.#lastGroups.find(keyHash(key)) === undefined;
  }

  /** Whether a command on this key would wait for a leader unless it went to the leader too. */
  isBehindLeader(key: Buffer): boolean {
    return this.#transactions > 0 || this.#lastGroups.find(keyHash(key))?.effect === 'ordered';
  }

  /**
   * Registers a command, and returns whether it may start at once. Otherwise a later finish() or
   * noteFastPathEnd() returns it.
   */
  arrive(command: ClientCommand): boolean {
    const { claim } = command;
    if (claim === 'transaction') this.#transactions++;
    if (claim === 'sequenced') this.#countSequenced(command, 1);
    if (hasPlace(claim)) {
      command.isBehindLeader = this.#forLeader > 0;
      if (!command.isInstantRead) this.#forLeader++;
      this.#queue.reserve(command);
    }
    if (this.#held.length === 0 && this.#isAdmissible(command)) return this.#admit(command);
    this.#held.push(command);
    return false;
  }

  /** Finishes a started command and returns the commands that may start now, in order. */
  finish(command: ClientCommand): readonly ClientCommand[] {
    const { claim, groups } = command;
    let ready: readonly ClientCommand[] = NOTHING;
    this.releasePlace(command);
    this.#count(claim, -1);
    if (claim === 'transaction') this.#transactions--;
    if (claim === 'sequenced') this.#countSequenced(command, -1);
    if (hasPlace(claim) && !command.isInstantRead) this.#forLeader--;
    if (this.#unfinished === 0) this.#isBarrierRunning = false;
    command.groups = undefined;
    if (Array.isArray(groups)) {
      for (let at = 0; at < groups.length; at++) ready = this.#leave(groups[at]!, ready);
    } else if (groups !== undefined) ready = this.#leave(groups, ready);
    return this.#held.length === 0 ? ready : [...ready, ...this.admitHeld()];
  }

  /** See ClientQueue.close(). Afterwards releasePlace() takes the place of finish(). */
  close(): void {
    this.#queue.close();
  }

  releasePlace(command: ClientCommand): void {
    if (command.isReserved) this.#queue.release(command);
  }

  /** Ends a command's wait for the fast path; returns the commands that may start now, in order. */
  noteFastPathEnd(command: ClientCommand): readonly ClientCommand[] {
    command.isBehindFastPath = false;
    // A held command has not yet counted this wait in `waitsFor`.
    if (command.waitsFor === 0) return this.admitHeld();
    if (--command.waitsFor > 0) return NOTHING;
    this.#endWait(command);
    return [command, ...this.admitHeld()];
  }

  /** Returns the held commands that may start now, in order. */
  admitHeld(): ClientCommand[] {
    const ready: ClientCommand[] = [];
    let admitted = 0;
    for (; admitted < this.#held.length; admitted++) {
      const first = this.#held[admitted] as ClientCommand;
      if (!this.#isAdmissible(first)) break;
      if (this.#admit(first)) ready.push(first);
    }
    if (admitted > 0) this.#held = this.#held.slice(admitted);
    return ready;
  }

  #isAdmissible({ claim, isBehindFastPath, section }: ClientCommand): boolean {
    if (this.#isBarrierRunning) {
      const followsQuery = claim === 'query' && this.#lastAdmittedClaim === 'query';
      return followsQuery && !isBehindFastPath && this.#unfinished < RUNNING_QUERIES_MAX;
    }
    if (this.#modified !== undefined) return false;
    if (claim === 'deferred') return true;
    const onAnyKey = this.#admittedTransactions + this.#admittedSequenced;
    if (isKeyed(claim)) return claim === 'ordered' || onAnyKey === 0;
    if (isBehindFastPath || this.#waiting > 0) return false;
    if (hasPlace(claim)) return this.#unordered === 0;
    if (claim === 'free') return this.#admittedTransactions === 0 && !section?.isHeld;
    if (claim === 'observer') return onAnyKey + this.#keyed === 0;
    return claim === 'queued' || claim === 'modifier' || this.#unfinished === 0;
  }

  #count(claim: Claim, change: 1 | -1): void {
    this.#unfinished += change;
    if (isKeyed(claim)) this.#keyed += change;
    if (claim === 'transaction') this.#admittedTransactions += change;
    else if (claim === 'sequenced') this.#admittedSequenced += change;
    else if (claim !== 'ordered' && claim !== 'deferred') this.#unordered += change;
  }

  #countSequenced({ isPlain }: ClientCommand, change: 1 | -1): void {
    this.#sequenced += change;
    if (isPlain) this.#plainSequenced += change;
  }

  /** Adds the command to its groups and returns whether it may start now. */
  #admit(command: ClientCommand): boolean {
    const isModified = this.#lastAdmittedClaim === 'modifier';
    this.#lastAdmittedClaim = command.claim;
    this.#count(command.claim, 1);
    if (command.claim === 'barrier' || command.claim === 'query') this.#isBarrierRunning = true;
    if (!isKeyed(command.claim)) return true;
    const { keys } = command;
    command.groups =
      keys.length === 1 ? this.#join(command, keys[0] as Buffer) : this.#joinAll(command);
    if (command.isBehindFastPath) command.waitsFor++;
    if (command.waitsFor === 0) return true;
    this.#waiting++;
    if (isModified) this.#modified = command;
    return false;
  }

  #endWait(command: ClientCommand): void {
    this.#waiting--;
    if (command === this.#modified) this.#modified = undefined;
  }

  #joinAll(command: ClientCommand): KeyGroup[] {
    const { keys } = command;
    const groups = new Array<KeyGroup>(keys.length);
    let count = 0;
    for (let at = 0; at < keys.length; at++) {
      const group = this.#join(command, keys[at] as Buffer);
      if (group !== undefined) groups[count++] = group;
    }
    groups.length = count;
    return groups;
  }

  /** Adds the command to a group of the key. Returns undefined if it is already in that group. */
  #join(command: ClientCommand, key: Buffer): KeyGroup | undefined {
    const hash = keyHash(key);
    const effect = command.claim as Effect;
    const last = this.#lastGroups.find(hash);
    if (last?.latest === command) return undefined;
    let group = last;
    if (group === undefined || group.effect !== effect || effect === 'write') {
      group = this.#newGroup(command, hash, effect, last);
    }
    group.unfinished++;
    group.latest = command;
    if (group.waiting !== undefined) {
      group.waiting.push(command);
      command.waitsFor++;
    }
    return group;
  }

  #newGroup(
    latest: ClientCommand,
    hash: number,
    effect: Effect,
    last: KeyGroup | undefined,
  ): KeyGroup {
    const waiting = last === undefined ? undefined : [];
    const group: KeyGroup = {
      hash,
      effect,
      unfinished: 0,
      waiting,
      latest,
      next: undefined,
      nextInBucket: undefined,
    };
    if (last !== undefined) {
      last.next = group;
      this.#lastGroups.remove(last);
    }
    this.#lastGroups.add(group);
    return group;
  }

  /**
   * Removes a command from the first group of a key. After its last command, the next group runs.
   */
  #leave(group: KeyGroup, before: readonly ClientCommand[]): readonly ClientCommand[] {
    if (--group.unfinished > 0) return before;
    const next = group.next;
    if (next === undefined) {
      this.#lastGroups.remove(group);
      return before;
    }
    const ready = [...before];
    for (const command of next.waiting ?? []) {
      if (--command.waitsFor > 0) continue;
      this.#endWait(command);
      ready.push(command);
    }
    next.waiting = undefined;
    return ready;
  }
}
