// Lets a disk become full without leaving writes half done. A coordinator refuses a write, and
// stores nothing, if it knows that too many replicas are full. So a node tells the others as soon
// as its disk is full, and stores the copies that they have sent until then in its reserve.

import type { SpaceUse } from '../../../parts/storage/engine-key.ts';
import type { NodeEngine } from '../../local-data/node-engine.ts';

/** The share of the reserve for these copies. Deletes may use half of the reserve. */
const RESERVE_SHARE = 1 / 8;

export class FullDiskNotice {
  readonly #engine: Pick<NodeEngine, 'condition' | 'state'>;
  readonly #announce: () => void;
  #isFull: boolean;
  /** The bytes of the reserve that copies may still use. */
  #allowedBytes = 0;

  constructor(engine: Pick<NodeEngine, 'condition' | 'state'>, announce: () => void) {
    this.#engine = engine;
    this.#announce = announce;
    this.#isFull = engine.state === 'disk-full';
  }

  /** Announces that the disk has become full, or has room again. Call it regularly. */
  check(): void {
    if (this.#isFull === (this.#engine.state === 'disk-full')) return;
    const { diskReservedBytes } = this.#engine.condition();
    this.#isFull = !this.#isFull;
    this.#allowedBytes = this.#isFull ? RESERVE_SHARE * diskReservedBytes : 0;
    this.#announce();
  }

  /** Returns the space that a copy of this size may use, if that is more than usual. */
  admitCopy(bytes: number): SpaceUse | undefined {
    this.check();
    if (bytes > this.#allowedBytes) return undefined;
    this.#allowedBytes -= bytes;
    return 'upkeep';
  }
}
