// Lets a node with tracking clients learn of every replica change on every node. It sends the other
// nodes a watch request and renews it twice a second; a node that is not watched reports nothing.
//
// Each message is numbered, and each response to a watch request gives the number of messages so
// far. Both travel in order on one connection. So the watcher knows whether it has missed messages,
// or that it cannot tell. A node that has stopped in order changes nothing until it returns.
//
//   changes   (u8 keyspace │ bytes key │ varint actor │ varint counter)*
//
// A run begins with the first watch request, or the first after a pause. Keyspace 255 stands for
// all keys of all keyspaces (FLUSHDB). Actor 0 with a counter means that the replica expired at
// that time.

import { ByteReader, ByteWriter, NO_BYTES } from '../../../base/bytes.ts';
import type { Clock, Host, Random, Timer } from '../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { TickEndQueue } from '../../../base/tick-end-queue.ts';
import type { ServerLink } from '../../../cluster/node/server-link.ts';
import { BOOLEAN, EMPTY, REMAINING_BYTES } from '../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall, type PeerRequest } from '../../../dynamo/protocol/calls/peer-call.ts';
import { record, U32, VARINT } from '../../../dynamo/protocol/field-codec.ts';
import type { CopyChange } from '../../../dynamo/replication/replica/copy-observers.ts';

/** How many messages a node has sent to a watcher in the current run. */
interface Progress {
  readonly run: number;
  readonly messages: number;
}

interface WriteReport {
  readonly sender: number;
  readonly run: number;
  readonly message: number;
  /** The changes are encoded when they happen, once for all watchers. */
  readonly changes: Buffer;
}

export const WATCH_WRITES = new PeerCall('watch-writes', {
  request: record({ watcher: U32, wantsExpiry: BOOLEAN }),
  response: record<Progress>({ run: U32, messages: VARINT }),
});
export const REPORT_WRITES = new PeerCall('report-writes', {
  request: record<WriteReport>({
    sender: U32,
    run: U32,
    message: VARINT,
    changes: REMAINING_BYTES,
  }),
  response: EMPTY,
});

/** Receives the changes of local and remote replicas. */
export interface ChangeListener {
  /** `reporter` is the node number of the replica, unless it is on this node. */
  changed(change: CopyChange, reporter?: number): void;
  /** Called when changes may have been missed. */
  missed(): void;
}

interface Watcher {
  readonly run: number;
  messages: number;
  untilMs: number;
  wantsExpiry: boolean;
}

interface Source {
  run: number;
  messages: number;
  isSure: boolean;
  /** When the node last confirmed the number of its messages, or was found to be stopped. */
  confirmedMs: number;
}

const RENEW_MS = 500;
/** A stop is trusted if the node has confirmed its messages within this time before. */
const RECENT_MS = 3 * RENEW_MS;
/** A watcher that has not renewed its request for this long is dropped and must start a new run. */
const LEASE_MS = 5_000;
/**
 * Interval between full invalidations while a node is unreachable. If links are cut one by one,
 * other nodes may see writes that this node never learns of.
 */
export const FULL_INVALIDATION_INTERVAL_MS = 10_000;
const MESSAGE_BYTES = 64 * 1024;
const ALL_KEYSPACES = 255 as KeyspaceNumber;

export function isExpiry({ actor, counter }: CopyChange): boolean {
  return actor === 0 && counter !== 0;
}

export class WriteNotifier {
  readonly #servers: ServerLink;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #reader: ChangeListener;
  /** The nodes that watch this node, by node number. */
  readonly #watchers = new Map<number, Watcher>();
  /** The nodes that this node watches, by node number. */
  readonly #sources = new Map<number, Source>();
  readonly #tickEnd: TickEndQueue<void>;
  readonly #changes = new ByteWriter();
  #isReading = false;
  #wantsExpiry = false;
  #started: Promise<void> | undefined;
  #timer: Timer | undefined;
  #unsureMs = 0;

  constructor(
    servers: ServerLink,
    { clock, random }: Pick<Host, 'clock' | 'random'>,
    reader: ChangeListener,
  ) {
    this.#servers = servers;
    this.#clock = clock;
    this.#random = random;
    this.#reader = reader;
    this.#tickEnd = new TickEndQueue(clock, () => this.#send());
    servers.handle(WATCH_WRITES, ({ watcher, wantsExpiry }) => {
      return this.#handleWatch(watcher, wantsExpiry);
    });
    servers.handle(REPORT_WRITES, (report) => this.#handleReport(report));
  }

  /**
   * Starts watching. Resolves when all reachable nodes report their writes and, if wanted,
   * expiries.
   */
  start(wantsExpiry = false): Promise<void> {
    const isMore = wantsExpiry && !this.#wantsExpiry;
    this.#wantsExpiry ||= wantsExpiry;
    if (this.#started === undefined) this.#started = this.#start();
    else if (isMore) this.#started = this.#started.then(() => this.#watchExpiries());
    return this.#started;
  }

  ignoreExpiry(): void {
    this.#wantsExpiry = false;
    this.#listen();
  }

  async #watchExpiries(): Promise<void> {
    this.#listen();
    if (!(await this.#renewAll())) this.#miss();
  }

  async #start(): Promise<void> {
    this.#isReading = true;
    this.#unsureMs = this.#clock.monotonicMs();
    this.#listen();
    await this.#renewAll();
    this.#scheduleRenewal();
  }

  stop(): void {
    this.#started = undefined;
    this.#isReading = false;
    this.#timer?.cancel();
    this.#listen();
  }

  /** Throws BAD_BYTES. */
  #handleReport({ sender: number, run, message, changes }: WriteReport): void {
    const source = this.#sources.get(number);
    const isNext = source?.run === run && source.messages + 1 === message;
    this.#sources.set(number, { isSure: false, confirmedMs: 0, ...source, run, messages: message });
    if (!isNext) this.#miss();
    const r = new ByteReader(changes);
    while (r.left > 0) {
      const keyspace = r.u8() as KeyspaceNumber;
      const change = { keyspace, key: r.bytes(), actor: r.varint(), counter: r.varint() };
      if (!this.#isReading) continue;
      if (keyspace === ALL_KEYSPACES) this.#reader.missed();
      else this.#reader.changed(change, number);
    }
  }

  #handleWatch(number: number, wantsExpiry: boolean): Progress {
    const untilMs = this.#clock.monotonicMs() + LEASE_MS;
    const watcher = this.#watchers.getOrInsertComputed(number, () => {
      return { run: this.#random.u32(), messages: 0, untilMs, wantsExpiry };
    });
    watcher.untilMs = untilMs;
    watcher.wantsExpiry = wantsExpiry;
    this.#listen();
    return { run: watcher.run, messages: watcher.messages };
  }

  /** Subscribes to local changes for as long as this node or any watcher needs them. */
  #listen(): void {
    const isWanted = this.#isReading || this.#watchers.size > 0;
    this.#servers.watchChanges(isWanted ? (change) => this.#handleChange(change) : undefined);
    const wantsExpiry =
      this.#wantsExpiry || this.#watchers.values().some((each) => each.wantsExpiry);
    this.#servers.setCopyExpiryListener(wantsExpiry ? this.#expired : undefined);
  }

  readonly #expired = (keyspace: KeyspaceNumber, key: Buffer, expiredAtMs: number): void => {
    this.#handleChange({ keyspace, key, actor: 0, counter: expiredAtMs });
  };

  #handleChange(change: CopyChange | undefined): void {
    if (this.#isReading) {
      if (change === undefined) this.#reader.missed();
      else this.#reader.changed(change);
    }
    if (this.#watchers.size === 0) return;
    if (this.#changes.length === 0) this.#tickEnd.add();
    this.#changes.u8(change?.keyspace ?? ALL_KEYSPACES);
    this.#changes.bytes(change?.key ?? NO_BYTES);
    this.#changes.varint(change?.actor ?? 0);
    this.#changes.varint(change?.counter ?? 0);
    if (this.#changes.length >= MESSAGE_BYTES) this.#send();
  }

  #send(): void {
    if (this.#changes.length === 0) return;
    const nowMs = this.#clock.monotonicMs();
    for (const [number, watcher] of this.#watchers) {
      if (watcher.untilMs < nowMs) {
        this.#watchers.delete(number);
        this.#listen();
        continue;
      }
      watcher.messages += 1;
      const request = REPORT_WRITES.encode({
        sender: this.#servers.number,
        run: watcher.run,
        message: watcher.messages,
        changes: this.#changes.view(),
      });
      this.#servers.requestFromNode(number, request);
    }
    this.#changes.clear();
  }

  #scheduleRenewal(): void {
    if (!this.#isReading) return;
    this.#timer?.cancel();
    this.#timer = this.#clock.after(RENEW_MS, async () => {
      const isSame = await this.#renewAll();
      const nowMs = this.#clock.monotonicMs();
      const isUnsure = this.#servers.others.some((number) => !this.#sources.get(number)?.isSure);
      if (!isUnsure) this.#unsureMs = nowMs;
      if (!isSame || nowMs - this.#unsureMs >= FULL_INVALIDATION_INTERVAL_MS) {
        this.#unsureMs = nowMs;
        this.#miss();
      }
      this.#scheduleRenewal();
    });
  }

  #miss(): void {
    if (this.#isReading) this.#reader.missed();
  }

  /** Renews all watches. Returns false if changes may have been missed since the last renewal. */
  async #renewAll(): Promise<boolean> {
    const request = WATCH_WRITES.encode({
      watcher: this.#servers.number,
      wantsExpiry: this.#wantsExpiry,
    });
    const renewals = this.#servers.others.map((number) => this.#renew(number, request));
    return (await Promise.all(renewals)).every((isSame) => isSame);
  }

  #renew(number: number, request: PeerRequest<Progress>): Promise<boolean> {
    return new Promise((resolve) => {
      // Process the response synchronously, because the next message may be in the same frame.
      this.#servers.requestFromNode(number, request, (response) => {
        resolve(this.#noteRenewal(number, response));
      });
    });
  }

  /** Returns false if the outcome of a renewal calls for an invalidation of all keys. */
  #noteRenewal(number: number, progress: Progress | undefined): boolean {
    const source = this.#sources.get(number);
    const nowMs = this.#clock.monotonicMs();
    if (progress !== undefined) {
      this.#sources.set(number, { ...progress, isSure: true, confirmedMs: nowMs });
      return source?.run === progress.run && source.messages === progress.messages;
    }
    if (this.#servers.findAbsence(number) === 'stopped') {
      this.#sources.set(number, {
        run: 0,
        messages: 0,
        ...source,
        isSure: true,
        confirmedMs: nowMs,
      });
      return source?.isSure === true && nowMs - source.confirmedMs <= RECENT_MS;
    }
    if (!source?.isSure) return true;
    source.isSure = false;
    return false;
  }
}
