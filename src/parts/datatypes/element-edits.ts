// Records what a command does to the elements of a hash, set or sorted set, which an active-active
// keyspace needs to merge it with concurrent commands (elements.ts).

import type { ElementChange, ElementChanges } from '../../base/write-effect.ts';

export class ElementEdits implements ElementChanges {
  readonly isCleared = false;
  readonly elements: ElementChange[] = [];

  /** Copies the name, which may be a view of a buffer that a client's connection reuses. */
  record(kind: ElementChange['kind'], name: Buffer): void {
    this.elements.push({ kind, name: Buffer.from(name) });
  }
}
