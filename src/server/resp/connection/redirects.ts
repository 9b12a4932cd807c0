// Decides which commands of a connection get MOVED under `redirect = "auto"`. Any node can serve
// any key, so a redirect only corrects the slot map of a client, and must do no harm.
//
// A client repeats a redirected command after it has sent the rest of its pipeline. So a redirect
// stays open: the later commands on its slot get MOVED too, however the input is split into reads.
// The decision is made when a command arrives, because commands may start in another order.
//
// Clients differ in where a redirect may begin:
//
//   anywhere         redis-py, and other connections that have sent a cluster command.
//                    These clients repeat each redirected command, in order.
//   whole pipeline   ioredis repeats a pipeline only if all its commands got the same error.
//   lone command     Any other client that cluster-client-detection.ts has recognized. node-redis
//                    passes MOVED in a pipeline on to the application, and valkey-glide repeats
//                    concurrent commands independently of each other.
//
// A slot is redirected once for each target. A client that cannot reach the target is served here,
// as soon as it is clear that the client has read the redirect.

import type { ByteSpan } from '../../../base/bytes.ts';
import { reachableAddress, type Slot, splitAddress } from '../../../base/ids.ts';
import type { MemberStatus } from '../../../cluster/node/status.ts';
import type { Store } from '../../../cluster/node/store.ts';
import { keyspaceAt } from '../../../dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { commonSlot, keyHash, keysOf } from '../../../redis/commands/command-keys.ts';
import { error, type Reply } from '../../../redis/commands/replies/reply.ts';
import type { ServerCommand } from '../../../redis/server-state/client-call.ts';
import type { RespServerInfo } from '../../../redis/server-state/server-state.ts';
import type { Session } from '../../../redis/sessions/session.ts';

/** A redirect ends at the first pause after this time, which outlasts retransmissions of TCP. */
const OPEN_MS = 10_000;
/** A connection that never pauses keeps a redirect for this long. */
const OPEN_MS_MAX = 60_000;
/** A connection that is never idle keeps the target of a redirect for this long. */
const TARGET_MS = 1_000;
/** After they have failed to reach a node, ioredis waits for 100 ms and redis-py for 250 ms. */
const RETRY_DELAY_MS_MIN = 80;
/** A redirect ends when its first command has come back this often, each time after that delay. */
const RETRIES_MAX = 3;
/** The limit for a redirect that began at the end of the input. Any command counts as a retry. */
const GATED_RETRIES_MAX = 2;
/** Beyond this number the past redirects are forgotten, so a redirect may be repeated. */
const REMEMBERED_MAX = 16_384;

export interface RedirectDependencies {
  readonly session: Session;
  readonly store: Store;
  readonly server: RespServerInfo;
  isReady(): boolean;
}

interface OpenRedirect {
  readonly slot: Slot;
  target: MemberStatus;
  readonly openedMs: number;
  /** When the latest redirected command arrived. */
  usedMs: number;
  /** The hash of the first redirected command, and how often the client has sent it again. */
  firstHash: number | undefined;
  retries: number;
  /** When the redirect began, or when its latest retry was counted. */
  retriedMs: number;
}

export class Redirects {
  readonly #dependencies: RedirectDependencies;
  /** The open redirects, oldest first. */
  readonly #open = new Map<Slot, OpenRedirect>();
  /** `keyspace:slot@node id` of each redirect so far. */
  readonly #past = new Set<string>();
  /** When input last arrived while all earlier commands were answered. */
  #idleMs = 0;
  /** When the latest redirected command of any slot arrived. */
  #usedMs = Number.NEGATIVE_INFINITY;
  /** Whether ASKING has requested that this node serves the slot of the next key. */
  #isAsking = false;
  #hasListedCommands = false;

  constructor(dependencies: RedirectDependencies) {
    this.#dependencies = dependencies;
  }

  /** Whether a redirect is open or due. Otherwise the timing of the input does not matter. */
  get isActive(): boolean {
    return this.#open.size > 0 || this.#dependencies.session.clientDetector.mayBeOutdated;
  }

  /** Where a redirect may begin for this client. */
  get start(): 'anywhere' | 'whole-pipeline' | 'lone-command' | 'nowhere' {
    const { server, session } = this.#dependencies;
    if (!session.isClusterAware && !session.clientDetector.mayBeOutdated) return 'nowhere';
    // Sentinel clients send READONLY to replicas, but do not follow MOVED.
    if (server.redirect !== 'auto' || session.role !== 'master') return 'nowhere';
    if (isIoredis(session.libraryName)) return 'whole-pipeline';
    if (isGlide(session.libraryName)) return 'lone-command';
    return session.isClusterAware || this.#isRedisPy ? 'anywhere' : 'lone-command';
  }

  /** redis-py 4 does not send its name, but its cluster client sends COMMAND to one node. */
  get #isRedisPy(): boolean {
    const { libraryName } = this.#dependencies.session;
    return libraryName === '' ? this.#hasListedCommands : libraryName.startsWith('redis-py');
  }

  /** Whether the latest input has followed a redirect without the delay of a retry. */
  get hasJustRedirected(): boolean {
    return this.#dependencies.session.lastActiveMs - this.#usedMs < RETRY_DELAY_MS_MIN;
  }

  /** Whether an open redirect began with this command. */
  beganWith(command: ServerCommand, args: readonly Buffer[]): boolean {
    const slot = commonSlot(keysOf(command, args));
    const redirect = slot === undefined ? undefined : this.#open.get(slot);
    return redirect !== undefined && redirect.firstHash === hashCommand(args);
  }

  /** Notes that all commands before the latest input are answered. */
  noteIdle(nowMs: number): void {
    this.#idleMs = nowMs;
  }

  /** Ends old redirects. Call it when input arrives. */
  expire(isAfterPause: boolean): void {
    const nowMs = this.#dependencies.session.lastActiveMs;
    const openMs = isAfterPause ? OPEN_MS : OPEN_MS_MAX;
    for (const [slot, { openedMs }] of this.#open) {
      if (nowMs - openedMs < openMs) return;
      this.#open.delete(slot);
    }
  }

  /** Whether a request may skip check(). The store declines keys of which it has no replica. */
  allowsFastPath(key: ByteSpan): boolean {
    if (this.#isAsking) return false;
    if (!this.isActive) return true;
    const mayBegin = this.start === 'anywhere';
    if (!mayBegin && this.#open.size === 0) return true;
    const slot = slotOf(key.view());
    if (this.#open.has(slot)) return false;
    return !mayBegin || this.findTarget(slot) === undefined;
  }

  /** Returns MOVED, or undefined if this node serves the command. Call it in order of arrival. */
  check(command: ServerCommand, args: readonly Buffer[]): Reply | undefined {
    if (command.keys.first === 0) {
      const { redirectHint } = command.traits;
      this.#isAsking ||= redirectHint === 'follows-ask';
      this.#hasListedCommands ||= redirectHint === 'lists-commands';
      if (redirectHint === 'lists-keys') this.#dependencies.session.clientDetector.noteListing();
      return undefined;
    }
    const isAsking = this.#isAsking;
    this.#isAsking = false;
    const mayBegin = this.start === 'anywhere';
    if (!mayBegin && this.#open.size === 0) return undefined;
    const keys = keysOf(command, args);
    const slot = commonSlot(keys);
    if (slot === undefined) return this.#checkSeveralSlots(keys);
    const earlier = this.#open.get(slot);
    if (earlier !== undefined) this.#review(slot, earlier, args);
    if (mayBegin) this.begin(slot);
    if (isAsking) this.#open.delete(slot);
    const redirect = this.#open.get(slot);
    if (redirect === undefined) return undefined;
    redirect.firstHash ??= hashCommand(args);
    return this.#reply(redirect);
  }

  /** Returns the node of which the client should learn for this slot, if there is such a node. */
  findTarget(slot: Slot): MemberStatus | undefined {
    const { isReady, server, session } = this.#dependencies;
    // A client that gets no replies would lose the command.
    if (session.replyMode !== 'on' || session.account.user === undefined) return undefined;
    const { clientDetector, lastActiveMs } = session;
    const hasMoved = isReady() && clientDetector.check(slot, server.ownSlots, lastActiveMs);
    if (!hasMoved && (!session.isClusterAware || this.start !== 'anywhere')) return undefined;
    const route = this.#route(slot);
    if (route === undefined || (route.isLocal && !hasMoved)) return undefined;
    const { target } = route;
    const isNew = target.id !== server.ownSlots.self && !this.#past.has(this.#idOf(slot, target));
    return isNew ? target : undefined;
  }

  /** Redirects the commands on this slot from the next command on, if the slot has a target. */
  begin(slot: Slot): void {
    const target = this.#open.has(slot) ? undefined : this.findTarget(slot);
    if (target === undefined) return;
    if (this.#past.size >= REMEMBERED_MAX) this.#past.clear();
    this.#past.add(this.#idOf(slot, target));
    const nowMs = this.#dependencies.session.lastActiveMs;
    const redirect = {
      slot,
      target,
      openedMs: nowMs,
      usedMs: nowMs,
      firstHash: undefined,
      retries: 0,
      retriedMs: nowMs,
    };
    this.#open.set(slot, redirect);
  }

  /** No node is right for a command on several slots, but it must not overtake a redirect. */
  #checkSeveralSlots(keys: readonly Buffer[]): Reply | undefined {
    if (this.#open.size === 0) return undefined;
    const slots = keys.map((key) => slotOf(key));
    const redirect = slots.map((slot) => this.#open.get(slot)).find((each) => each !== undefined);
    if (redirect === undefined) return undefined;
    for (const slot of slots) if (!this.#open.has(slot)) this.#open.set(slot, redirect);
    return this.#reply(redirect);
  }

  /** Updates or ends a redirect, unless it is new and its reply may not have been sent yet. */
  #review(slot: Slot, redirect: OpenRedirect, args: readonly Buffer[]): void {
    const gapMs = this.#idleMs - redirect.usedMs;
    const ageMs = this.#dependencies.session.lastActiveMs - redirect.openedMs;
    if (gapMs <= 0 && ageMs < TARGET_MS) return;
    const isGated = this.start !== 'anywhere';
    const isRetry = isGated
      ? this.#idleMs - redirect.retriedMs >= RETRY_DELAY_MS_MIN
      : gapMs >= RETRY_DELAY_MS_MIN && hashCommand(args) === redirect.firstHash;
    if (isRetry) {
      redirect.retries += 1;
      redirect.retriedMs = this.#idleMs;
    }
    const retriesMax = isGated ? GATED_RETRIES_MAX : RETRIES_MAX;
    const target = this.#route(redirect.slot)?.target;
    const isServedHere =
      target === undefined || target.id === this.#dependencies.server.ownSlots.self;
    if (isServedHere || redirect.retries >= retriesMax) this.#open.delete(slot);
    else redirect.target = target;
  }

  #reply(redirect: OpenRedirect): Reply {
    this.#usedMs = Math.max(this.#dependencies.session.lastActiveMs, this.#idleMs);
    redirect.usedMs = this.#usedMs;
    return replyMoved(this.#dependencies, redirect.slot, redirect.target);
  }

  /** Returns undefined while the node starts, or if the selected keyspace has been dropped. */
  #route(slot: Slot) {
    const { isReady, session, store } = this.#dependencies;
    if (!isReady() || keyspaceAt(store.keyspaces, session.keyspace) === undefined) return undefined;
    return store.cluster.route(session.keyspace, slot);
  }

  #idOf(slot: Slot, target: MemberStatus): string {
    return `${this.#dependencies.session.keyspace}:${slot}@${target.id}`;
  }
}

/** Returns and counts a MOVED error. */
export function replyMoved(
  { server, session }: Pick<RedirectDependencies, 'server' | 'session'>,
  slot: Slot,
  target: MemberStatus,
): Reply {
  server.counters.moved++;
  const { host, port } = splitAddress(reachableAddress(target.clientAddress, session.localAddress));
  return error(`MOVED ${slot} ${host}:${port}`);
}

/** Whether a name from CLIENT SETINFO is that of ioredis, or of its fork. */
function isIoredis(libraryName: string): boolean {
  return libraryName.startsWith('ioredis') || libraryName.startsWith('iovalkey');
}

export function isGlide(libraryName: string): boolean {
  return libraryName.startsWith('Glide');
}

function hashCommand(args: readonly Buffer[]): number {
  return args.reduce((hash, word) => (Math.imul(hash, 31) + keyHash(word)) | 0, 0);
}
