// Replicates the parameters that CONFIG SET has changed (protocol/setting-registers.ts), and
// applies them to this node's server. A client sends the command to one node but means the cluster,
// so a node that restarts, joins or was partitioned must learn them too.
//
// A node exchanges all registers with each other member once, and again after any of its registers
// has changed; it repeats an exchange until the member responds. So CONFIG SET needs no quorum, and
// an idle cluster sends nothing.

import type { Clock, Timer } from '../../../base/host/host.ts';
import type { Store } from '../../../cluster/node/store.ts';
import { PeerCall } from '../../../dynamo/protocol/calls/peer-call.ts';
import {
  REGISTERS,
  type Register,
  type SettingRegisters,
} from '../../../dynamo/protocol/setting-registers.ts';
import {
  DEFAULT_ENCODING_LIMITS,
  type EncodingLimits,
} from '../../../parts/datatypes/encoding-limits.ts';
import { parseEventClasses } from '../../commands/keyspace-events.ts';
import type { Scripts } from '../../commands/scripts/scripts.ts';
import type { Diagnostics } from '../../diagnostics/diagnostics.ts';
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

type SettingsStore = Pick<Store, 'servers' | 'wallMs'>;

/** Returns the registers of the receiver once it has merged and saved those of the sender. */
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
  readonly #store: SettingsStore;
  readonly #clock: Clock;
  readonly #registers: SettingRegisters;
  /** The numbers of the members that have all registers. Replaced when a register changes. */
  #inSync = new Set<number>();
  #firstRetriesLeft = FIRST_RETRIES;
  #timer: Timer | undefined;

  constructor(server: Server, store: SettingsStore, clock: Clock) {
    this.#server = server;
    this.#store = store;
    this.#clock = clock;
    this.#registers = store.servers.settings;
    this.#apply(this.#registers.list());
    this.#registers.watch((changed) => {
      this.#inSync = new Set();
      this.#apply(changed);
    });
    store.servers.handle(EXCHANGE_SETTINGS, async (registers) => {
      this.#registers.merge(registers);
      await this.#registers.trySave();
      return this.#registers.list();
    });
  }

  /** Adds the settings of the process, and applies those that have been changed. */
  addProcessSettings(processSettings: readonly ProcessSetting[]): void {
    this.processSettings = processSettings;
    this.#apply(this.#registers.list());
  }

  isChanged(name: string): boolean {
    return this.#registers.get(name) !== undefined;
  }

  start(): void {
    const retry = () => {
      this.#registers.trySave();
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

  /** Changes parameters on this node and on the live members. Rejects on a local disk error. */
  async change(values: ReadonlyMap<string, string>): Promise<void> {
    const changes = [...values];
    await this.#write(changes);
    // This node may have missed an earlier change that has a later time. It knows that time by now.
    await this.#write(
      changes.filter(([name, value]) => this.#registers.get(name)?.value !== value),
    );
  }

  async #write(changes: readonly (readonly [string, string])[]): Promise<void> {
    if (changes.length === 0) return;
    const nowMs = this.#store.wallMs();
    const registers = changes.map(([name, value]) => {
      return { name, value, timeMs: Math.max(nowMs, (this.#registers.get(name)?.timeMs ?? 0) + 1) };
    });
    this.#registers.merge(registers);
    await Promise.all([this.#registers.save(), this.sync()]);
  }

  /** Exchanges the registers with the live members; resolves when they respond or time out. */
  async sync(): Promise<void> {
    const behind = this.#store.servers.reachable.filter((number) => !this.#inSync.has(number));
    await Promise.all(behind.map((number) => this.#exchangeWith(number)));
  }

  async #exchangeWith(number: number): Promise<void> {
    const inSync = this.#inSync;
    const request = EXCHANGE_SETTINGS.encode(this.#registers.list());
    const response = await this.#store.servers.request(number, request);
    if (response === undefined) return;
    inSync.add(number);
    this.#firstRetriesLeft = 0;
    this.#registers.merge(response);
    this.#registers.isInformed = true;
  }

  #apply(registers: readonly Register[]): void {
    for (const { name, value } of registers) {
      if (Object.hasOwn(SETTERS, name)) SETTERS[name]?.(this.#server, value);
      const setting = this.processSettings.find((each) => each.name === name);
      if (setting?.parse(value) === value) setting.apply(value);
      const { limit } = TUNING_PARAMETERS.get(name) ?? {};
      if (limit !== undefined)
        this.encodingLimits = { ...this.encodingLimits, [limit]: Number(value) };
    }
  }
}
