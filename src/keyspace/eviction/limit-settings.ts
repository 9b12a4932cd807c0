// The size limit of the Redis databases: the configured values, overridden by changes made with
// CONFIG SET. Each changed field is a last-writer-wins register, so a change needs no quorum. Nodes
// send each other all registers in every exchange (usage-exchange.ts), and store them on disk.

import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import {
  LIMIT_FIELDS,
  type LimitRegister,
  REGISTERS,
} from '../../protocol/messages/usage-messages.ts';
import {
  EVICTION_POLICIES,
  type EvictionPolicy,
  type SizeLimit,
} from '../../protocol/size-limit.ts';

/** The file that persists the encoded registers across restarts. */
export interface SettingsFile {
  /** The file's content at startup, or undefined if nothing was ever saved. */
  readonly saved: Buffer | undefined;
  save(content: Buffer): Promise<void>;
}

export class LimitSettings {
  readonly #configured: SizeLimit;
  readonly #file: SettingsFile;
  #registers: readonly LimitRegister[];
  /** The registers that the file holds. */
  #saved: readonly LimitRegister[];
  #saving: Promise<void> | undefined;

  /** Throws BAD_BYTES if the saved registers cannot be decoded. */
  constructor(configured: SizeLimit, file: SettingsFile) {
    this.#configured = configured;
    this.#file = file;
    this.#registers = file.saved === undefined ? [] : REGISTERS.read(new ByteReader(file.saved));
    this.#saved = this.#registers;
  }

  get registers(): readonly LimitRegister[] {
    return this.#registers;
  }

  get limit(): SizeLimit {
    const { bytes, policy, samples } = this.#configured;
    const index = this.#find('policy')?.value;
    return {
      bytes: this.#find('bytes')?.value ?? bytes,
      policy: index === undefined ? policy : (EVICTION_POLICIES[index] as EvictionPolicy),
      samples: this.#find('samples')?.value ?? samples,
    };
  }

  /** Returns the registers for a change made at cluster time `nowMs`. */
  registersFor(change: Partial<SizeLimit>, nowMs: number): LimitRegister[] {
    return LIMIT_FIELDS.flatMap((field) => {
      const newValue = change[field];
      if (newValue === undefined) return [];
      const value = typeof newValue === 'number' ? newValue : EVICTION_POLICIES.indexOf(newValue);
      return { field, value, timeMs: Math.max(nowMs, (this.#find(field)?.timeMs ?? 0) + 1) };
    });
  }

  /** Merges registers by last-writer-wins. Returns whether any local register has changed. */
  merge(registers: readonly LimitRegister[]): boolean {
    const before = this.#registers;
    for (const register of registers) {
      const local = this.#find(register.field);
      const isLater =
        local === undefined || (register.timeMs - local.timeMs || register.value - local.value) > 0;
      if (isLater)
        this.#registers = [...this.#registers.filter((each) => each !== local), register];
    }
    return this.#registers !== before;
  }

  /**
   * Resolves when the registers are durable, and rejects on a disk error. Returns undefined if they
   * are already durable.
   */
  whenSaved(): Promise<void> | undefined {
    if (this.#saved === this.#registers) return undefined;
    this.#saving ??= this.#save().finally(() => {
      this.#saving = undefined;
    });
    return this.#saving;
  }

  async #save(): Promise<void> {
    while (this.#saved !== this.#registers) {
      const registers = this.#registers;
      const writer = new ByteWriter();
      REGISTERS.write(writer, registers);
      await this.#file.save(writer.copy());
      this.#saved = registers;
    }
  }

  #find(field: LimitRegister['field']): LimitRegister | undefined {
    return this.#registers.find((register) => register.field === field);
  }
}
