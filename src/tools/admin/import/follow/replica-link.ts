// The replication link to the primary of one shard. It spools one snapshot and the stream after it.
// After a broken connection or a failover, it asks for the byte after the last one that it has.

import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { badOption, type KvorumError, messageOf } from '../../../../base/errors.ts';
import type { Address } from '../../../../base/ids.ts';
import { unreachable } from '../../../client/open-socket.ts';
import { ReplyError } from '../../../client/reply-parser.ts';
import { encodeCommand, RespConnection } from '../../../client/resp-connection.ts';
import { refusal, type SourceOptions } from '../live/source-servers.ts';
import type { SourceUrl } from '../live/source-url.ts';
import { isTransient, RETRY_PAUSE_MS, SnapshotNeeded } from './interruptions.ts';
import { type PsyncReceiver, PsyncReplyParser } from './psync-reply.ts';
import { Spool } from './spool.ts';

/**
 * The acknowledgement that keeps the link open. Its offset is always 0, so that neither WAIT nor
 * FAILOVER relies on a replica that cannot be promoted.
 */
const ACKNOWLEDGEMENT = encodeCommand(['REPLCONF', 'ACK', 0]);
/** A diskless primary starts the stream at the first acknowledgement after its child has exited. */
const ACKNOWLEDGEMENT_INTERVAL_MS = 200;
/** The default repl-timeout of Redis. An idle primary sends PING every ten seconds. */
const SILENCE_MS_MAX = 60_000;
const TRANSIENT_REPLY = /^(LOADING|NOMASTERLINK|MASTERDOWN|BUSY|ERR max number of clients) /;
/**
 * Valkey sends expiring fields only to a replica that names its version. Redis rejects the option.
 */
const VALKEY_VERSION = '9.1.0';
/**
 * Sentinel records each replica that the primary lists, and never forgets it, unless its port is
 * invalid. Without Sentinel the port stays 0, because clients that read the list may reject this.
 */
const PORT_THAT_SENTINEL_IGNORES = 65_536;
const LAG_RESOLUTION_MS = 100;

interface LinkOptions extends SourceOptions {
  readonly sentinels: readonly SourceUrl[];
  readonly signal: AbortSignal;
  onNote(text: string): void;
}

export class ReplicaLink implements PsyncReceiver {
  readonly snapshot = new Spool();
  readonly stream = new Spool();
  address: Address;
  replicationId: string | undefined;
  /** The replication offset at which the snapshot was taken. */
  snapshotOffset = 0;
  receivedOffset = 0;
  hasSnapshot = false;
  isConnected = false;
  readonly #options: LinkOptions;
  #socket: Socket | undefined;
  /** When the stream up to each offset began to arrive, oldest first. */
  readonly #arrivals: { offset: number; readonly atMs: number }[] = [];

  constructor(address: Address, options: LinkOptions) {
    this.address = address;
    this.#options = options;
  }

  /** Receives until the signal is aborted. Rejects with SnapshotNeeded or a permanent error. */
  async run(): Promise<void> {
    const { signal, onNote } = this.#options;
    for (let isFirst = true; !signal.aborted; isFirst = false) {
      const error = await this.#receive().catch((thrown: unknown) => thrown);
      if (signal.aborted) return;
      if (!isTransient(error)) throw error;
      if (this.isConnected && !this.hasSnapshot) {
        throw new SnapshotNeeded(
          `the transfer broke off (${messageOf(error)}); see that server's log`,
        );
      }
      if (this.isConnected || isFirst) onNote(`Reconnecting: ${messageOf(error)}.`);
      this.isConnected = false;
      await sleep(RETRY_PAUSE_MS);
    }
  }

  /** Switches to another primary of the same shard. */
  moveTo(address: Address): void {
    if (address === this.address) return;
    this.#options.onNote(`The source has failed over from ${this.address} to ${address}.`);
    this.address = address;
    this.#socket?.destroy();
  }

  /** Returns how long the oldest byte after an offset has been waiting. */
  measureLagMs(appliedOffset: number): number {
    const arrivals = this.#arrivals;
    while (arrivals[0] !== undefined && arrivals[0].offset <= appliedOffset) arrivals.shift();
    return arrivals[0] === undefined ? 0 : performance.now() - arrivals[0].atMs;
  }

  onRefusal({ text }: ReplyError): never {
    if (TRANSIENT_REPLY.test(text)) throw unreachable(this.address, text);
    throw badOption(
      `${this.address} does not allow replication: ${text}`,
      'Allow its user PSYNC and REPLCONF. If a managed service forbids them, stop the writers ' +
        'and import with --mirror instead of --follow.',
    );
  }

  onContinue(replicationId = this.replicationId): void {
    this.replicationId = replicationId;
    this.isConnected = true;
  }

  onFullSync(replicationId: string, offset: number): void {
    if (this.hasSnapshot) {
      const causes = 'it has lost writes, or its repl-backlog-size is too small';
      throw new SnapshotNeeded(`${this.address} cannot continue its stream (${causes})`);
    }
    this.snapshotOffset = offset;
    this.receivedOffset = offset;
    this.onContinue(replicationId);
  }

  onSnapshot(bytes: Buffer): void {
    this.snapshot.append(bytes);
  }

  onSnapshotEnd(): void {
    this.hasSnapshot = true;
  }

  onStream(bytes: Buffer): void {
    this.stream.append(bytes);
    this.receivedOffset += bytes.length;
    const atMs = performance.now();
    const last = this.#arrivals.at(-1);
    if (last && atMs - last.atMs < LAG_RESOLUTION_MS) last.offset = this.receivedOffset;
    else this.#arrivals.push({ offset: this.receivedOffset, atMs });
  }

  /** Runs one connection, and rejects with the reason for its end. */
  async #receive(): Promise<never> {
    const { login, tls, timeoutMs, signal } = this.#options;
    const { address } = this;
    const connection = await RespConnection.open(address, { tls, timeoutMs, signal });
    try {
      const loggedIn = login.length > 0 && (await connection.send('AUTH', ...login));
      if (loggedIn instanceof ReplyError) {
        const { text } = loggedIn;
        throw TRANSIENT_REPLY.test(text) ? unreachable(address, text) : refusal(address, loggedIn);
      }
      // By this name, the way back recognizes a server that is still followed. It is optional.
      await connection.send('CLIENT', 'SETNAME', 'kvorum-import');
      const configured = await connection.send('REPLCONF', 'capa', 'eof', 'capa', 'psync2');
      if (configured instanceof ReplyError) this.onRefusal(configured);
      await connection.send('REPLCONF', 'version', VALKEY_VERSION);
      if (await this.#isWatchedBySentinel(connection)) {
        await connection.send('REPLCONF', 'listening-port', PORT_THAT_SENTINEL_IGNORES);
      }
      if (address !== this.address) throw unreachable(address, 'it is not the primary');
      throw await this.#synchronize(connection);
    } finally {
      await connection.close();
    }
  }

  /** Each sentinel subscribes to a channel of the server. The right to ask for that is optional. */
  async #isWatchedBySentinel(connection: RespConnection): Promise<boolean> {
    if (this.#options.sentinels.length > 0) return true;
    const reply = await connection.send('PUBSUB', 'NUMSUB', '__sentinel__:hello');
    return Array.isArray(reply) && Number(reply[1]) > 0;
  }

  async #synchronize(connection: RespConnection): Promise<KvorumError> {
    const socket = connection.detach();
    this.#socket = socket;
    const parser = new PsyncReplyParser(this);
    const failure = Promise.withResolvers<never>();
    let heardAtMs = performance.now();
    socket.on('data', (bytes: Buffer) => {
      heardAtMs = performance.now();
      try {
        parser.push(bytes);
      } catch (error) {
        failure.reject(error);
        socket.destroy();
      }
    });
    const timer = setInterval(() => {
      if (performance.now() - heardAtMs > SILENCE_MS_MAX) socket.destroy(new Error('it is silent'));
      else if (this.isConnected && this.hasSnapshot) socket.write(ACKNOWLEDGEMENT);
    }, ACKNOWLEDGEMENT_INTERVAL_MS);
    const position = this.replicationId ? [this.replicationId, this.receivedOffset + 1] : ['?', -1];
    socket.write(encodeCommand(['PSYNC', ...position]));
    return await Promise.race([failure.promise, connection.closed]).finally(() => {
      clearInterval(timer);
    });
  }
}
