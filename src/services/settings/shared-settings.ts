// The parameters that CONFIG SET has changed, replicated to the servers of all nodes. A client
// sends the command to one node but means the cluster, so a node that restarts, joins or was
// partitioned must learn them too. Each node saves them in its data directory, and they override
// its configuration.
//
// Each parameter is a last-writer-wins register. A node exchanges all registers with each other
// member once, and again after any of its registers has changed; it repeats an exchange until the
// member responds. So CONFIG SET needs no quorum, and an idle cluster sends nothing.

import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { parseEventClasses } from '../../commands/keyspace-events.ts';
import type { Scripts } from '../../commands/scripts/scripts.ts';
import { DEFAULT_ENCODING_LIMITS, type EncodingLimits } from '../../datatypes/encoding-limits.ts';
import type { Diagnostics } from '../../diagnostics/diagnostics.ts';
import type { Clock, Timer } from '../../host/host.ts';
import type { SettingsFile, Store } from '../../node/store.ts';
import { LATIN1, repeated } from '../../protocol/calls/call-codecs.ts';
import { PeerCall } from '../../protocol/calls/peer-call.ts';
import { record, VARINT } from '../../protocol/field-codec.ts';
import type { KeyspaceEvents } from '../pubsub/keyspace-events.ts';
import type { Tracking } from '../tracking/tracking.ts';
import {
  LATENCY_THRESHOLD,
  SCRIPT_LIMIT,
  TUNING_PARAMETERS,
  type TuningParameter,
} from './tuning-parameters.ts';

interface Server {
  readonly events: KeyspaceEvents;
  readonly diagnostics: Diagnostics;
  readonly scripts: Scripts;
  readonly tracking: Tracking;
}

export const NOTIFY = 'notify-keyspace-events';

/** Maps each parameter to the function that applies a valid value. */
const SETTERS: Readonly<Record<string, (server: Server, value: string) => void>> = {
  [NOTIFY]: ({ events }, value) => {
    events.classes = parseEventClasses(value) ?? events.classes;
  },
  [LATENCY_THRESHOLD]: ({ diagnostics }, value) => {
    diagnostics.latency.thresholdMs = Number(value);
  },
  [SCRIPT_LIMIT]: ({ scripts }, value) => {
    scripts.slow.limitMs = Number(value);
  },
  'slowlog-log-slower-than': ({ diagnostics }, value) => {
    diagnostics.slowLog.slowerThanUs = Number(value);
  },
  'slowlog-max-len': ({ diagnostics }, value) => {
    diagnostics.slowLog.lengthMax = Number(value);
  },
  'tracking-table-max-keys': ({ tracking }, value) => {
    tracking.keysMax = Number(value);
  },
};

/** A setting of the node's process that must be equal on all nodes. */
export interface ProcessSetting extends Omit<TuningParameter, 'limit'> {
  readonly description: string;
  /** Applies a value that parse() has returned. */
  apply(value: string): void;
}

interface Register {
  readonly value: string;
  /**
   * Cluster time of the CONFIG SET in milliseconds; always later than that of the replaced value.
   */
  readonly timeMs: number;
}

interface NamedRegister extends Register {
  readonly name: string;
}

/** The format of the registers, between nodes and on disk. */
const REGISTERS = repeated(record<NamedRegister>({ name: LATIN1, value: LATIN1, timeMs: VARINT }));
/** Returns the registers of the receiver after the merge. */
export const EXCHANGE_SETTINGS = new PeerCall('exchange-settings', {
  request: REGISTERS,
  response: REGISTERS,
});

/** Interval between attempts to reach the members that are not in sync. */
const RETRY_MS = 1_000;
/**
 * Retry interval until the first member has responded. It is short because the node is about to
 * serve.
 */
const FIRST_RETRY_MS = 50;
const FIRST_RETRIES = 200;

export class SharedSettings {
  encodingLimits: EncodingLimits = DEFAULT_ENCODING_LIMITS;
  processSettings: readonly ProcessSetting[] = [];
  readonly #server: Server;
  readonly #store: Pick<Store, 'servers' | 'wallMs'>;
  readonly #clock: Clock;
  readonly #registers = new Map<string, Register>();
  /** The numbers of the members that have all registers. Replaced when a register changes. */
  #inSync = new Set<number>();
  #firstRetriesLeft = FIRST_RETRIES;
  #timer: Timer | undefined;
  #file: SettingsFile | undefined;
  #isSaved = true;
  #saving: Promise<void> | undefined;

  constructor(server: Server, store: Pick<Store, 'servers' | 'wallMs'>, clock: Clock) {
    this.#server = server;
    this.#store = store;
    this.#clock = clock;
    store.servers.handle(EXCHANGE_SETTINGS, (registers) => {
      this.#mergeAll(registers);
      return this.#listRegisters();
    });
  }

  /** Loads the saved registers, and saves all later changes. Throws BAD_BYTES. */
  open(file: SettingsFile, processSettings: readonly ProcessSetting[]): void {
    const wasSaved = this.#isSaved;
    this.processSettings = processSettings;
    for (const [name, { value }] of this.#registers) this.#apply(name, value);
    if (file.saved !== undefined) this.#mergeAll(REGISTERS.read(new ByteReader(file.saved)));
    this.#isSaved = wasSaved;
    this.#file = file;
  }

  /** Resolves when the registers are durable on this node. Rejects on a disk error. */
  async save(): Promise<void> {
    const file = this.#file;
    if (file === undefined || (this.#isSaved && this.#saving === undefined)) return;
    this.#saving ??= this.#writeTo(file).finally(() => {
      this.#saving = undefined;
    });
    await this.#saving;
  }

  async #writeTo(file: SettingsFile): Promise<void> {
    while (!this.#isSaved) {
      this.#isSaved = true;
      const w = new ByteWriter();
      REGISTERS.write(w, this.#listRegisters());
      await file.save(w.view()).catch((error) => {
        this.#isSaved = false;
        throw error;
      });
    }
  }

  /** Saves in the background. After a failure, the next retry of start() saves again. */
  #saveSoon(): void {
    if (!this.#isSaved) this.save().catch(() => undefined);
  }

  isChanged(name: string): boolean {
    return this.#registers.has(name);
  }

  start(): void {
    const retry = () => {
      this.#saveSoon();
      this.sync();
      this.start();
    };
    const { number, others } = this.#store.servers;
    const isOpen = number !== 0;
    if (isOpen) this.#firstRetriesLeft -= 1;
    const isUrgent = this.#firstRetriesLeft > 0 && (!isOpen || others.length > 0);
    this.#timer = isUrgent
      ? this.#clock.after(FIRST_RETRY_MS, retry)
      : this.#clock.about(RETRY_MS, retry);
  }

  close(): void {
    this.#timer?.cancel();
  }

  valueOf({ name, initial }: TuningParameter): string {
    return this.#registers.get(name)?.value ?? initial;
  }

  /**
   * Changes a parameter on this node. sync() or the next retry propagates it to the other nodes.
   */
  set(name: string, value: string): void {
    const timeMs = Math.max(this.#store.wallMs(), (this.#registers.get(name)?.timeMs ?? 0) + 1);
    this.#merge(name, { value, timeMs });
  }

  /** Exchanges the registers with the live members; resolves when they respond or time out. */
  async sync(): Promise<void> {
    const behind = this.#store.servers.reachable.filter((number) => !this.#inSync.has(number));
    await Promise.all(behind.map((number) => this.#exchangeWith(number)));
  }

  #exchangeWith(number: number): Promise<void> {
    const { servers } = this.#store;
    const inSync = this.#inSync;
    const request = EXCHANGE_SETTINGS.encode(this.#listRegisters());
    return new Promise((resolve) => {
      servers.requestFromNode(number, request, (response) => {
        if (response !== undefined) {
          inSync.add(number);
          this.#firstRetriesLeft = 0;
          this.#mergeAll(response);
        }
        resolve();
      });
    });
  }

  #listRegisters(): NamedRegister[] {
    return Array.from(this.#registers, ([name, register]) => ({ name, ...register }));
  }

  #mergeAll(registers: readonly NamedRegister[]): void {
    for (const { name, ...register } of registers) this.#merge(name, register);
    this.#saveSoon();
  }

  /** Keeps a register if it is newer, also that of a parameter which this node does not have. */
  #merge(name: string, register: Register): void {
    if (!isLater(register, this.#registers.get(name))) return;
    this.#registers.set(name, register);
    this.#inSync = new Set();
    this.#isSaved = false;
    this.#apply(name, register.value);
  }

  #apply(name: string, value: string): void {
    if (Object.hasOwn(SETTERS, name)) SETTERS[name]?.(this.#server, value);
    const setting = this.processSettings.find((each) => each.name === name);
    if (setting?.parse(value) === value) setting.apply(value);
    const { limit } = TUNING_PARAMETERS.get(name) ?? {};
    if (limit !== undefined)
      this.encodingLimits = { ...this.encodingLimits, [limit]: Number(value) };
  }
}

function isLater(one: Register, other: Register | undefined): boolean {
  if (other === undefined) return true;
  return one.timeMs === other.timeMs ? one.value > other.value : one.timeMs > other.timeMs;
}
