// Finds out whether another process has the address of this node. A cloned machine with an
// unchanged configuration names the address of its original, so all responses go there and it hears
// nothing. A node that hears nothing therefore sends frames to its own address. If these neither
// arrive nor fail, somebody else receives them.

/** Number of calls to check() before the first probe. A reachable member responds sooner. */
const QUIET_CHECKS = 4;
/** Unanswered probes after which the address counts as taken. They outlast the connect timeout. */
const PROBES_MAX = 16;

export class OwnAddress {
  /** Whether any frame has reached this process. */
  isReachable = false;
  #checks = 0;
  #unansweredProbes = 0;
  #hasFailed = false;
  #wasTaken = false;

  get isTaken(): boolean {
    return this.#wasTaken && !this.isReachable;
  }

  /** Whether the first probes are still under way. */
  get isInDoubt(): boolean {
    return !this.isReachable && !this.#hasFailed && this.#unansweredProbes > 0;
  }

  /** Returns whether a probe must be sent. Call it four times a second. */
  check(): boolean {
    this.#checks += 1;
    if (this.isReachable || this.#checks <= QUIET_CHECKS) return false;
    this.#wasTaken ||= this.#unansweredProbes >= PROBES_MAX;
    this.#unansweredProbes += 1;
    return true;
  }

  /** Records that the connection to the own address has failed. */
  recordFailure(): void {
    this.#hasFailed = true;
    this.#unansweredProbes = 0;
  }
}
