// Tells a grant of this node that entries wait for the holder of the lease (raft/leader.ts). The
// grant then is not renewed for a holder that is late, and its end lets the entries commit.

import type { Grant } from '../../../dynamo/replication/replica/leases/grant.ts';
import type { LeaseTable } from '../../../dynamo/replication/replica/leases/lease-table.ts';
import { isLoggedBy } from '../../raft/leader.ts';
import { lastOf } from '../../raft/log-state.ts';
import type { Group } from './group.ts';

interface Wait {
  readonly grant: Grant;
  readonly position: number;
  readonly resume: () => void;
}

export class HolderWaits {
  readonly #leases: LeaseTable;
  readonly #onGrantEnd: (group: Group) => void;
  readonly #waits = new Map<Group, Wait>();

  constructor(leases: LeaseTable, onGrantEnd: (group: Group) => void) {
    this.#leases = leases;
    this.#onGrantEnd = onGrantEnd;
  }

  /** Call this after each step of the group. */
  follow(group: Group): void {
    if (this.#leases.active.length === 0) return;
    const { committed, leader, log } = group.raft;
    const wait = this.#waits.get(group);
    if (wait !== undefined) {
      if (leader !== undefined && !isLoggedBy(leader, wait.grant.holder, wait.position)) return;
      wait.grant.removeWaiter(wait.resume);
      this.#waits.delete(group);
    }
    const position = lastOf(log);
    if (leader === undefined || committed === position) return;
    const grant = this.#leases.findActive(group.id)?.grant;
    if (grant === undefined || isLoggedBy(leader, grant.holder, position)) return;
    const resume = () => {
      this.#waits.delete(group);
      this.#onGrantEnd(group);
    };
    grant.addWaiter(resume);
    this.#waits.set(group, { grant, position, resume });
  }
}
