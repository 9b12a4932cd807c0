// Decides when a system has reached its steady rate. A new Node.js process is several times slower
// than a warm one, and gets faster in steps while its JIT compilers work.

/** The rate is steady when this many rounds in a row have not beaten the best earlier round. */
const STEADY_ROUNDS = 2;
/** A smaller gain is noise. */
const GAIN_MIN = 1.05;
/** A system is warm when its JIT compilers use less than this share of its CPU time. */
const COMPILER_SHARE_MAX = 0.1;
const ROUNDS_MAX = 20;

interface Servers {
  cpuMs(): number;
  compilerMs(): number;
}

/** Repeats `runRound`, which returns its rate, until the rate is steady. */
export async function warmUp(servers: Servers, runRound: () => Promise<number>): Promise<void> {
  let [bestRate, steadyRounds] = [0, 0];
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const [cpuMs, compilerMs] = [servers.cpuMs(), servers.compilerMs()];
    const rate = await runRound();
    const share = (servers.compilerMs() - compilerMs) / (servers.cpuMs() - cpuMs);
    steadyRounds = rate > GAIN_MIN * bestRate ? 0 : steadyRounds + 1;
    bestRate = Math.max(bestRate, rate);
    if (steadyRounds >= STEADY_ROUNDS && !(share >= COMPILER_SHARE_MAX)) return;
  }
}
