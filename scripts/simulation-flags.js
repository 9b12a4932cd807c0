// The flags of Node.js for processes that run simulations. They minimize the total processor time,
// whereas the defaults of V8 assume idle cores and favour short pauses and a small heap. The
// compile cache is separate for each set of flags, so tests and mutants use the same set.

export const SIMULATION_FLAGS = [
  '--single-threaded-gc',
  '--min-semi-space-size=32',
  '--initial-old-space-size=512',
  '--heap-growing-percent=50',
  '--no-incremental-marking',
  '--no-memory-reducer',
  // Otherwise the buffers of every few simulated nodes cause a full collection.
  '--external-memory-accounted-in-global-limit',
  // See test/support/finished-tests.ts.
  '--expose-gc',
  // Later test files of a process need the same functions again.
  '--no-flush-bytecode',
  // The time is spread over thousands of functions. Most repay the fast compiler, few the slow one.
  '--invocation-count-for-maglev=150',
  '--minimum-invocations-after-ic-update=150',
  '--invocation-count-for-turbofan=30000',
];
