// Finds the moment to redirect a client that cannot take MOVED in the middle of a pipeline
// (redirects.ts). The protocol does not mark the end of a pipeline, so the gate holds back input
// that arrives after a pause and uses only a slot that has moved. If nothing follows, that input is
// all that the client has sent, and it is redirected. Otherwise it is served.

import type { Slot } from '../../../base/ids.ts';
import { commonSlot, keysOf } from '../../../commands/command-keys.ts';
import type { Clock } from '../../../host/host.ts';
import { RespParser } from '../protocol/resp-parser.ts';
import type { CommandSet } from './pipeline.ts';
import { PAUSE_MS, type RedirectDependencies, type Redirects } from './redirects.ts';
import { findRejection } from './refusal.ts';

/** How long the gate waits for more input. A busy client may stall between two writes. */
const HOLD_MS = 10;
/** Larger input is not inspected, because it is parsed twice. */
const INSPECTED_BYTES_MAX = 16 * 1024;

interface GateDependencies extends Pick<RedirectDependencies, 'server' | 'session'> {
  readonly redirects: Redirects;
  readonly commands: CommandSet;
  readonly clock: Clock;
  /** Called when the held input may be executed. */
  onOpen(): void;
}

export class RedirectGate {
  readonly #dependencies: GateDependencies;
  #held: { readonly slot: Slot } | undefined;

  constructor(dependencies: GateDependencies) {
    this.#dependencies = dependencies;
  }

  get isHolding(): boolean {
    return this.#held !== undefined;
  }

  /** Lets the held input pass without a redirect. */
  release(): void {
    this.#held = undefined;
  }

  /** Inspects input that arrives after a gap of `gapMs`, on an idle connection. */
  inspect(input: Buffer, gapMs: number): void {
    const { clock, onOpen, redirects, session } = this.#dependencies;
    redirects.noteIdle(gapMs);
    if (gapMs < PAUSE_MS || input.length > INSPECTED_BYTES_MAX) return;
    if (session.transaction !== undefined || session.watched.size > 0) return;
    const { start } = redirects;
    if (start === 'anywhere' || start === 'nowhere') return;
    const slot = this.#findOnlySlot(input, start === 'whole-pipeline');
    if (slot === undefined || redirects.findTarget(slot) === undefined) return;
    const held = { slot };
    this.#held = held;
    const redirect = () => {
      if (this.#held !== held) return;
      this.release();
      redirects.begin(slot);
      onOpen();
    };
    // After a stall of this process, timers run before the sockets are read.
    clock.after(HOLD_MS, () => clock.atTickEnd(redirect));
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
      if (found.command.name === (isInTransaction ? 'exec' : 'multi')) {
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
