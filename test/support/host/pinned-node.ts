// APIs of the Node.js that package.json pins, for tests, simulations and benchmarks. The global
// types lack them, because they describe the oldest Node.js on which the product runs.

interface CleanupStack extends AsyncDisposable {
  adopt<Value>(value: Value, dispose: (value: Value) => unknown): Value;
  defer(dispose: () => unknown): void;
}

declare const AsyncDisposableStack: new () => CleanupStack;
declare const process: Required<NodeJS.Process>;

export function createCleanupStack(): CleanupStack {
  return new AsyncDisposableStack();
}

export function escapeRegExp(text: string): string {
  return (RegExp as RegExpConstructor & { escape(text: string): string }).escape(text);
}

export function readThreadCpuUsage(previous?: NodeJS.CpuUsage): NodeJS.CpuUsage {
  return process.threadCpuUsage(previous);
}
