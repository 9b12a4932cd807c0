// Finds the moment to redirect a client that cannot take MOVED in the middle of a pipeline
// (redirects.ts). The protocol does not mark the end of a pipeline, so the gate holds back input
// that arrives after a pause and uses only a slot that has moved. If nothing follows, that input is
// all that the client has sent, and it is redirected. Otherwise it is served.
//
// The gate also delays a redirected command that comes straight back, as it does if nodes share an
// address or disagree on an owner. If nothing follows, it counts as a delayed retry, so that the
// redirect ends before the client gives up.

import type { Clock } from '../../../base/host/host.ts';
import type { Slot } from '../../../base/ids.ts';
import { commonSlot, keysOf } from '../../../redis/commands/command-keys.ts';
import { RespParser } from '../protocol/resp-parser.ts';
import type { CommandSet } from './pipeline.ts';
import { isGlide, type RedirectDependencies, type Redirects } from './redirects.ts';
import { findRejection } from './refusal.ts';

/** A gap in the input of this length is a pause. The reads of a pipeline are closer together. */
const PAUSE_MS = 2;
/** How long the gate waits for more input. A busy client may stall between two writes. */
const HOLD_MS = 10;
/** A steady stream of commands interrupts every wait, so after this many the gate does not wait. */
const HOLDS_MAX = 20;
/** How long the gate delays a command that has come straight back. */
const RETRY_HOLD_MS = 100;

interface GateDependencies extends Pick<RedirectDependencies, 'server' | 'session'> {
  readonly redirects: Redirects;
  readonly commands: CommandSet;
  readonly clock: Clock;
  /** Called when the held input may be executed. */
  onOpen(): void;
}

export class RedirectGate {
  readonly #dependencies: GateDependencies;
  /** Runs if no input follows the held input. */
  #onSilence: (() => void) | undefined;
  /** The number of waits since the latest redirect. */
  #holds = 0;

  constructor(dependencies: GateDependencies) {
    this.#dependencies = dependencies;
  }

  get isHolding(): boolean {
    return this.#onSilence !== undefined;
  }

  /** Lets the held input pass without a redirect. */
  release(): void {
    this.#onSilence = undefined;
  }

  /** Inspects input that arrives after a gap of `gapMs`. */
  inspect(input: Buffer, gapMs: number, isIdle: boolean): void {
    const { clock, redirects, session } = this.#dependencies;
    const isAfterPause = isIdle && gapMs >= PAUSE_MS;
    redirects.expire(isAfterPause);
    if (!isIdle) return;
    redirects.noteIdle(session.lastActiveMs);
    if (redirects.hasJustRedirected && this.#hasRetry(input)) {
      this.#hold(RETRY_HOLD_MS, () => redirects.noteIdle(clock.monotonicMs()));
    } else if (isAfterPause) {
      this.#redirectIfAlone(input);
    }
  }

  #redirectIfAlone(input: Buffer): void {
    const { redirects, session } = this.#dependencies;
    if (session.transaction !== undefined || session.watched.size > 0) return;
    const { start } = redirects;
    if (start === 'anywhere' || start === 'nowhere') return;
    const slot = this.#findOnlySlot(input, start === 'whole-pipeline');
    if (slot === undefined || redirects.findTarget(slot) === undefined) return;
    const redirect = () => {
      this.#holds = 0;
      redirects.begin(slot);
    };
    this.#holds += 1;
    // valkey-glide would reorder the commands that follow, and updates its map by itself.
    if (this.#holds > HOLDS_MAX && !isGlide(session.libraryName)) redirect();
    else this.#hold(HOLD_MS, redirect);
  }

  #hold(ms: number, onSilence: () => void): void {
    const { clock, onOpen } = this.#dependencies;
    this.#onSilence = onSilence;
    const open = () => {
      if (this.#onSilence !== onSilence) return;
      this.release();
      onSilence();
      onOpen();
    };
    // After a stall of this process, timers run before the sockets are read.
    clock.after(ms, () => clock.atTickEnd(open));
  }

  #hasRetry(input: Buffer): boolean {
    const { commands, redirects, server } = this.#dependencies;
    const parser = new RespParser(server.limits);
    parser.push(input);
    for (let args = parser.next(); args?.length; args = parser.next()) {
      const found = commands.find(args);
      if (found.kind !== 'command' || findRejection(found, args, true)) return false;
      if (redirects.beganWith(found.command, args)) return true;
    }
    return false;
  }

  /** Returns the slot if the input consists of complete commands and transactions on one slot. */
  #findOnlySlot(input: Buffer, mayBePipeline: boolean): Slot | undefined {
    const { commands, server } = this.#dependencies;
    const parser = new RespParser(server.limits);
    parser.push(input);
    let slot: Slot | undefined;
    let isInTransaction = false;
    while (parser.hasMore) {
      const args = parser.next();
      if (!args?.length || (parser.hasMore && !mayBePipeline)) return undefined;
      const found = commands.find(args);
      if (found.kind !== 'command' || findRejection(found, args, true)) return undefined;
      if (found.command.traits.transactionStep === (isInTransaction ? 'commit' : 'begin')) {
        isInTransaction = !isInTransaction;
        continue;
      }
      const next = commonSlot(keysOf(found.command, args));
      slot ??= next;
      if (next === undefined || next !== slot) return undefined;
    }
    return isInTransaction ? undefined : slot;
  }
}
