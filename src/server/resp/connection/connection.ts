// The connection of one client. It passes the events of the socket to the stages in flow/, each of
// which limits what may wait in it, and decides when replies are sent and when the connection ends.
//
//   socket ──► request-input.ts ──► command-starter.ts ─┬─► pipeline.ts ───────┬─► reply-output.ts
//     └─► held-input.ts ─┘                              └─► plain-commands.ts ─┘
//
//   parsing, paused or queued ──► ending ──► closed          (flow/connection-state.ts)
//
// A client that neither reads its replies nor extends its pipeline for halfCommandMs is
// disconnected, as is a client that must log in but does not within loginMs. Before logging in, it
// may send only short commands.
//
// A client may close its side and still expect its replies, and a client that has timed out looks
// the same. Its commands run in either case, under the guard of protocol/write-guard.ts.
//
// Replies are sent in one write: at the end of the chunk if all of them were ready immediately,
// otherwise at the end of the event-loop tick, together with all other replies finished in that
// tick.

import type { Socket } from 'node:net';
import { joinAddress } from '../../../base/ids.ts';
import type { Moment } from '../../../dynamo/protocol/write-guard.ts';
import type { Reply } from '../../../redis/commands/replies/reply.ts';
import { newSession, type Session, stopBlocking } from '../../../redis/sessions/session.ts';
import { type CommandNameCache, RespParser } from '../protocol/resp-parser.ts';
import { isSingleCommand } from '../protocol/single-command.ts';
import { ClientIssuer } from './client-issuer.ts';
import { closeGracefully } from './close-gracefully.ts';
import { CommandStarter, type StarterDependencies } from './flow/command-starter.ts';
import { ConnectionState } from './flow/connection-state.ts';
import { END, HeldInput } from './flow/held-input.ts';
import { type OutputDependencies, ReplyOutput } from './flow/reply-output.ts';
import { type InputDependencies, RequestInput } from './flow/request-input.ts';
import { UnfinishedCommand } from './flow/unfinished-command.ts';
import type { ReceiptEncoder } from './kv-replies.ts';
import { Pipeline, type PipelineDependencies } from './pipeline.ts';
import { PlainCommands } from './plain-commands.ts';
import { RedirectGate } from './redirect-gate.ts';
import { Redirects } from './redirects.ts';

export interface ConnectionDependencies
  extends InputDependencies,
    StarterDependencies,
    OutputDependencies,
    Pick<PipelineDependencies, 'commands' | 'log' | 'isReady' | 'hashSeed' | 'foundByName'> {
  readonly names: CommandNameCache;
  readonly receipts: ReceiptEncoder;
  readonly drops: Drops;
  /** Calls the connection's flush() at the end of the current event-loop tick. */
  flushLater(connection: Connection): void;
  onClosed(connection: Connection): void;
  /** Hands a socket to the HTTP server, for KV.HTTP. */
  readonly acceptHttp?: ((socket: Socket) => void) | undefined;
}

/** Number of connections that this node closed, by reason. */
export interface Drops {
  protocolErrors: number;
  halfCommands: number;
  slowReaders: number;
  longPipelines: number;
  withoutLogin: number;
}

/** Up to this size, earlier replies wait for the reply to EXEC. */
const HELD_FOR_EXEC_BYTES_MAX = 1024;
const NO_BYTES = Buffer.alloc(0);

export class Connection {
  readonly session: Session;
  readonly #socket: Socket;
  readonly #dependencies: ConnectionDependencies;
  readonly #issuer = new ClientIssuer();
  readonly #state = new ConnectionState();
  readonly #held: HeldInput;
  readonly #input: RequestInput;
  readonly #starter: CommandStarter;
  readonly #output: ReplyOutput;
  readonly #unfinished = new UnfinishedCommand();
  readonly #parser: RespParser;
  readonly #pipeline: Pipeline;
  readonly #fastPath: PlainCommands;
  readonly #redirects: Redirects;
  readonly #redirectGate: RedirectGate;
  /** The input that has arrived since parsing ended. */
  #droppedBytes = 0;
  #isFlushRequested = false;
  #awaitsResumption = false;
  /** When input last arrived while no command was in flight. */
  #busySinceMs = 0;
  /** Receives the socket, instead of it being closed, when the connection ends. */
  #successor: ((socket: Socket) => void) | undefined;

  constructor(id: number, socket: Socket, dependencies: ConnectionDependencies) {
    this.#socket = socket;
    this.#dependencies = dependencies;
    const { access, limits } = dependencies.server;
    const isAuthenticated = () => this.session.account.user !== undefined;
    this.#parser = new RespParser(limits, dependencies.names, isAuthenticated);
    this.session = newSession({
      id,
      remoteAddress: joinAddress(socket.remoteAddress ?? '?', socket.remotePort ?? 0),
      localAddress: joinAddress(socket.localAddress ?? '?', socket.localPort ?? 0),
      connectedAtMs: dependencies.clock.monotonicMs(),
      account: access.initialAccount,
    });
    this.session.issuer = this.#issuer;
    this.session.push = (message) => this.#push(message);
    this.session.afterReplies = (run) => this.#pipeline.afterReplies(run);
    this.session.expectMessage = () => this.#pipeline.expectMessage();
    this.session.onBlocked = () => this.#pipeline.releaseMessages();
    if (dependencies.acceptHttp !== undefined) {
      this.session.switchToHttp = () => {
        this.#successor = dependencies.acceptHttp;
        this.session.isQuitting = true;
      };
    }
    const { clock, commands, isReady, server, store } = dependencies;
    const { session } = this;
    const requestFlush = () => this.#requestFlush();
    this.#output = new ReplyOutput(dependencies, { socket, session, connection: this.#state });
    this.#held = new HeldInput(clock, (chunk) => {
      if (chunk === END) this.#receiveEnd();
      else this.#receive(chunk);
    });
    this.#input = new RequestInput(dependencies, {
      socket,
      owner: {
        isWaitingForClient: () => this.#isWaitingForClient(),
        onChange: requestFlush,
        onFailure: (reason) => this.#endLongPipeline(reason),
        findUser: () => session.account.name,
      },
    });
    const redirects = new Redirects({ isReady, server, session, store });
    this.#redirects = redirects;
    const onOpen = () => this.#pump();
    this.#redirectGate = new RedirectGate({ clock, commands, onOpen, redirects, server, session });
    this.#fastPath = new PlainCommands({
      ...dependencies,
      redirects,
      session,
      writer: this.#output.writer,
      allowsFastPath: (key, command) => this.#pipeline.allowsFastPath(key, command),
      onProgress: requestFlush,
    });
    this.#pipeline = new Pipeline({
      ...dependencies,
      redirects,
      fastPath: this.#fastPath.replies,
      session,
      writer: this.#output.writer,
      onProgress: requestFlush,
      roomToWrite: () => this.#output.flushAndAwaitDrain(),
      abort: () => this.destroy(),
    });
    this.#starter = new CommandStarter(dependencies, {
      session,
      state: this.#state,
      input: this.#input,
      parser: this.#parser,
      pipeline: this.#pipeline,
      fastPath: this.#fastPath,
      output: this.#output,
      requestFlush,
      onDequeued: () => this.#pump(),
    });
    this.#listen();
    if (!isAuthenticated()) this.#awaitLogin();
  }

  /** Sends finished replies and continues with waiting commands. */
  flush(): void {
    this.#isFlushRequested = false;
    this.#starter.endTick();
    if (this.#state.isClosed) return;
    const hadFastPathCommands = this.#fastPath.count > 0;
    this.#pipeline.advance();
    // If a command was waiting for these replies, delay sending so that its reply can share the
    // write. Large replies are sent at once, because only unsent bytes of the socket stop parsing.
    const mayDelay = hadFastPathCommands && this.#fastPath.count === 0;
    if (!mayDelay || this.#output.shouldSendEarly) this.#output.send();
    this.#pump();
  }

  /** Finishes the in-flight commands, then closes. Further input is dropped. */
  end(): void {
    this.#state.end();
    stopBlocking(this.session, 'disconnect');
    this.#requestFlush();
  }

  destroy(): void {
    this.#socket.destroy();
  }

  /** Sends an unsolicited reply. A client that does not read such replies is disconnected. */
  sendUnsolicited(reply: Reply): void {
    const unreadBytes = this.#pipeline.push(reply) + this.#socket.writableLength;
    if (unreadBytes > this.#dependencies.server.limits.outputBytesMax) this.destroy();
    else this.#requestFlush();
  }

  /** Stops reading from a stalled client, and ends a command that stays unfinished too long. */
  sweep(nowMs: number): void {
    if (this.#state.isClosed) return;
    const { halfCommandMs } = this.#dependencies.server.limits;
    this.#output.checkGrowth(nowMs, this.session.bytesIn + this.#droppedBytes);
    if (this.#output.isStalled) this.#input.setReading(false);
    const isAnswered = this.#fastPath.count === 0;
    if (!this.#state.isParsing || !isAnswered || !this.#parser.hasPartialCommand) {
      this.#unfinished.forget();
    } else if (this.#unfinished.measureDelayMs(this.session, nowMs) >= halfCommandMs) {
      this.#dependencies.drops.halfCommands++;
      this.#endWithError(
        `ERR Protocol error: unfinished command (not completed within ${halfCommandMs} ms)`,
      );
      this.flush();
    }
  }

  #awaitLogin(): void {
    const { clock, drops, server } = this.#dependencies;
    const timer = clock.after(server.limits.loginMs, () => {
      const { account, isLoginOptional } = this.session;
      if (account.user !== undefined || isLoginOptional || this.#state.isClosed) return;
      if (this.session.isLoggingIn) {
        this.#awaitLogin();
        return;
      }
      drops.withoutLogin++;
      this.#endWithError('NOAUTH Authentication required.');
      this.flush();
    });
    this.#socket.once('close', () => timer.cancel());
  }

  #listen(): void {
    const socket = this.#socket;
    socket.on('data', (chunk: Buffer) => this.#receiveOrHold(chunk));
    socket.on('end', () => {
      if (this.#held.isEmpty) this.#receiveEnd();
      else this.#held.hold(END, false);
    });
    socket.on('drain', () => {
      socket.setTimeout(0);
      this.#output.noteEmpty();
      this.#pump();
    });
    socket.on('timeout', () => this.#dropSlowReader());
    // The event 'close' follows, and does the rest.
    socket.on('error', () => {
      this.#held.releaseAll();
      this.#noteClientEnd();
      socket.destroy();
    });
    socket.on('close', () => {
      this.#state.abort();
      this.#starter.close();
      this.#input.close();
      this.#output.noteEmpty();
      this.#pipeline.close();
      this.#dependencies.onClosed(this);
    });
  }

  #noteClientEnd(): void {
    const { clock } = this.#dependencies;
    const { session } = this;
    if (this.#input.hasClientEnded) return;
    const hasCommands = this.#hasCommandsInFlight || this.#awaitsResumption;
    const awaitsReply = hasCommands && session.replyMode === 'on' && !this.#isWaitingForClient();
    const waitingSinceMs = Math.max(this.#busySinceMs, this.#output.sentMs);
    this.#issuer.noteEnd({
      ...this.#describeMoment(),
      waitedMs: awaitsReply ? clock.monotonicMs() - waitingSinceMs : 0,
      hasRunningCommands: this.#hasCommandsInFlight,
    });
  }

  #describeMoment(): Moment {
    const { clock, store } = this.#dependencies;
    return { ownWallMs: clock.wallMs(), clusterMs: store.wallMs(), pausedMs: store.gate.pausedMs };
  }

  #receiveOrHold(chunk: Buffer): void {
    if (this.#held.isEmpty && !this.#dependencies.server.holdsLease) {
      this.#receive(chunk);
      return;
    }
    // Before the first command, the poll may have reported the end of a TLS handshake.
    const beginsCommand = this.session.bytesIn > 0 && this.#isBetweenCommands;
    this.#held.hold(chunk, beginsCommand && isSingleCommand(chunk));
    if (this.#held.isFull) this.#input.setReading(false);
  }

  #receiveEnd(): void {
    this.#noteClientEnd();
    this.#input.hasClientEnded = true;
    // The client has probably gone, and an element that was popped for it would be lost.
    stopBlocking(this.session, 'timeout');
    this.#requestFlush();
  }

  #receive(chunk: Buffer): void {
    if (!this.#state.isOpen) {
      this.#droppedBytes += chunk.length;
      if (this.#droppedBytes > this.#dependencies.server.limits.readAheadBytesMax) this.destroy();
      else if (this.#shouldRead()) this.#input.setReading(true);
      return;
    }
    this.session.bytesIn += chunk.length;
    this.#dependencies.server.counters.bytesIn += chunk.length;
    const nowMs = this.#dependencies.clock.monotonicMs();
    this.session.lastActiveMs = nowMs;
    if (!this.#hasCommandsInFlight) this.#busySinceMs = nowMs;
    if (this.#issuer.cutoff !== undefined) this.#issuer.noteInput(this.#isIdle, nowMs);
    this.#redirectGate.release();
    if (this.#redirects.isActive) {
      this.#redirectGate.inspect(chunk, nowMs - this.#input.newestMs, this.#isIdle);
    }
    this.#input.push(chunk, nowMs);
    this.#pump();
  }

  /** Whether all input so far has been answered. */
  get #isIdle(): boolean {
    if (!this.#state.isParsing || !this.#isBetweenCommands) return false;
    return this.#output.waitingBytes === 0 && !this.#hasCommandsInFlight;
  }

  /** Whether all input so far has been parsed, and has ended with a command. */
  get #isBetweenCommands(): boolean {
    return this.#input.isEmpty && !this.#parser.hasMore && !this.#parser.hasPartialCommand;
  }

  get #hasCommandsInFlight(): boolean {
    return this.#fastPath.count + this.#pipeline.inFlight > 0;
  }

  /** Returns whether the node is resuming from a pause or a sleep. If so, the input runs later. */
  #awaitResumption(): boolean {
    const { clock, store } = this.#dependencies;
    const resumption = store.gate.resumption ?? store.clockInquiry;
    if (resumption === undefined) return false;
    this.#issuer.noteResumption(this.#describeMoment(), clock.monotonicMs());
    if (this.#awaitsResumption) return true;
    this.#awaitsResumption = true;
    void resumption.then(() => {
      this.#awaitsResumption = false;
      this.#pump();
    });
    return true;
  }

  /** Executes received commands as far as the limits allow, then sends finished replies. */
  #pump(): void {
    if (this.#state.isClosed) return;
    this.#input.checkWait();
    const isHolding = this.#awaitResumption() || this.#redirectGate.isHolding;
    this.#fastPath.beginRun();
    this.#starter.run(isHolding);
    if (this.#state.isParsing && !isHolding) this.#checkEndOfInput();
    this.#input.setReading(this.#shouldRead());
    if (this.#fastPath.count > 0) return;
    if (this.#pipeline.inFlight > 0) {
      const { length } = this.#output.writer;
      // The replies to MULTI and the queued commands share a write with the reply to EXEC.
      const isHeld = length <= HELD_FOR_EXEC_BYTES_MAX && this.#pipeline.isAwaitingExec;
      if (length > 0 && !isHeld) this.#requestFlush();
      return;
    }
    this.#output.send();
    if (this.#state.isEnding) this.#close();
  }

  /** Ends a connection that has started all its commands, if no further command can follow. */
  #checkEndOfInput(): void {
    if (this.#parser.error !== undefined) {
      this.#dependencies.drops.protocolErrors++;
      this.#endWithError(this.#parser.error);
    }
    const isInputDone = this.#input.hasClientEnded && !this.#input.hasSpooledInput;
    if (isInputDone || this.session.isQuitting) this.#state.end();
  }

  #shouldRead(): boolean {
    if (this.#output.isStalled || this.#held.isFull) return false;
    // The input is dropped, so that the client gets to read the last replies.
    if (!this.#state.isOpen) return true;
    const isInboxFull = !this.#state.isParsing && this.#input.isFull;
    if (this.#output.isFlowing && !isInboxFull && !this.#input.hasSpooledInput) return true;
    return this.session.account.user !== undefined && this.#input.shouldReadAhead();
  }

  #isWaitingForClient(): boolean {
    if (!this.#output.isFlowing || this.session.unblock !== undefined) return true;
    return this.#dependencies.server.diagnostics.isPaused(this.session);
  }

  #endLongPipeline(reason: string): void {
    if (!this.#state.isOpen) return;
    const { drops, log } = this.#dependencies;
    const { id, remoteAddress } = this.session;
    drops.longPipelines++;
    log.warn('long-pipeline-closed', { client: id, remoteAddress, why: reason });
    this.#endWithError(
      `ERR the node cannot hold the rest of this pipeline (${reason}); this command and all ` +
        'later commands were not executed: read the replies sooner, or send shorter pipelines',
    );
    stopBlocking(this.session, 'timeout');
    this.#requestFlush();
  }

  /** Sends a final error reply and closes the connection. */
  #endWithError(why: string): void {
    this.#pipeline.refuse(why);
    this.#state.end();
  }

  #requestFlush(): void {
    if (this.#isFlushRequested || this.#state.isClosed) return;
    this.#isFlushRequested = true;
    this.#dependencies.flushLater(this);
  }

  /**
   * Sends a pub/sub message. Publishers cannot be slowed down, so a subscriber that does not read
   * is disconnected before its messages fill the memory.
   */
  #push(message: readonly Reply[]): void {
    if (!this.#state.isOpen) return;
    const heldBytes = this.#pipeline.push({ kind: 'pushes', messages: [message] });
    if (this.#output.isOverfull(heldBytes)) this.#dropSlowReader();
    else this.#requestFlush();
  }

  #dropSlowReader(): void {
    this.#dependencies.drops.slowReaders++;
    const { id, remoteAddress } = this.session;
    const waitingBytes = this.#socket.writableLength;
    this.#dependencies.log.warn('slow-reader-closed', { client: id, remoteAddress, waitingBytes });
    this.#state.abort();
    this.#pipeline.close();
    this.#socket.destroy();
  }

  #close(): void {
    this.#state.close();
    this.#input.close();
    const socket = this.#socket;
    if (this.#successor === undefined || this.#input.hasClientEnded) {
      closeGracefully(socket, NO_BYTES, this.#dependencies.clock);
      return;
    }
    // The connection keeps counting towards the limit of this server until the socket closes.
    for (const event of ['data', 'drain', 'timeout']) socket.removeAllListeners(event);
    this.#successor(socket);
    socket.resume();
  }
}
