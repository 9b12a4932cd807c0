// Decides when the unmeasured rounds of a workload have warmed a system up. It judges by CPU time,
// because a rate also varies with the disk and with the other tenants of the machine.

export interface WarmUpRound {
  /** The CPU time of all servers for one operation. */
  readonly cpuUs: number;
  /** The share of that time that the threads of the JIT compiler have used. */
  readonly compilerShare: number;
}

/** A smaller improvement than this cannot be told from noise. */
const IMPROVEMENT_MIN = 0.05;
/** V8 also collects garbage on the compiler's threads, so their share never falls to zero. */
const COMPILER_SHARE_MAX = 0.1;

/**
 * Whether the compiler has finished, and the last round was not cheaper than all earlier rounds.
 */
export function isSteady(rounds: readonly WarmUpRound[]): boolean {
  const last = rounds.at(-1);
  if (last === undefined || last.compilerShare >= COMPILER_SHARE_MAX) return false;
  return rounds.slice(0, -1).some(({ cpuUs }) => last.cpuUs >= cpuUs * (1 - IMPROVEMENT_MIN));
}
