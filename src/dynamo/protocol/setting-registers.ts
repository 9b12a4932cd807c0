// The parameters that CONFIG SET has changed, as one node knows them. Each parameter is a
// last-writer-wins register. The node saves the registers in its data directory, and they override
// its configuration. services/settings/shared-settings.ts replicates them.

import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { LATIN1, repeated } from './calls/call-codecs.ts';
import { record, VARINT } from './field-codec.ts';

export interface Register {
  readonly name: string;
  readonly value: string;
  /** The cluster time of the change, which is always later than that of the replaced value. */
  readonly timeMs: number;
}

/** The format of the registers, between nodes and on disk. */
export const REGISTERS = repeated(
  record<Register>({ name: LATIN1, value: LATIN1, timeMs: VARINT }),
);

type Listener = (changed: readonly Register[]) => void;
type WriteFile = (content: Buffer) => Promise<void>;

export class SettingRegisters {
  /** Whether this node has received the registers of another node since it started. */
  isInformed = false;
  readonly #registers = new Map<string, Register>();
  readonly #listeners: Listener[] = [];
  #writeFile: WriteFile | undefined;
  #isSaved = true;
  #saving: Promise<void> | undefined;

  /** Merges the file's content, if it exists, and saves all later changes. Throws BAD_BYTES. */
  open(saved: Buffer | undefined, writeFile: WriteFile): void {
    const wasSaved = this.#isSaved;
    if (saved !== undefined) this.merge(REGISTERS.read(new ByteReader(saved)));
    this.#isSaved = wasSaved;
    this.#writeFile = writeFile;
  }

  watch(listener: Listener): void {
    this.#listeners.push(listener);
  }

  get(name: string): Register | undefined {
    return this.#registers.get(name);
  }

  list(): Register[] {
    return [...this.#registers.values()];
  }

  /** Keeps each register that is newer, also that of a parameter which this node does not have. */
  merge(registers: readonly Register[]): void {
    const changed: Register[] = [];
    for (const register of registers) {
      if (!isLater(register, this.get(register.name))) continue;
      this.#registers.set(register.name, register);
      changed.push(register);
    }
    if (changed.length === 0) return;
    this.#isSaved = false;
    for (const listener of this.#listeners) listener(changed);
    void this.trySave();
  }

  /** Resolves when the registers are durable on this node. Rejects on a disk error. */
  async save(): Promise<void> {
    const writeFile = this.#writeFile;
    while (writeFile !== undefined && (!this.#isSaved || this.#saving !== undefined)) {
      this.#saving ??= this.#write(writeFile).finally(() => {
        this.#saving = undefined;
      });
      await this.#saving;
    }
  }

  /** Like save(), but leaves the registers to the next attempt after a disk error. */
  trySave(): Promise<void> {
    return this.save().catch(() => undefined);
  }

  async #write(writeFile: WriteFile): Promise<void> {
    this.#isSaved = true;
    const w = new ByteWriter();
    REGISTERS.write(w, this.list());
    await writeFile(w.view()).catch((error) => {
      this.#isSaved = false;
      throw error;
    });
  }
}

function isLater(one: Register, other: Register | undefined): boolean {
  if (other === undefined) return true;
  return one.timeMs === other.timeMs ? one.value > other.value : one.timeMs > other.timeMs;
}
