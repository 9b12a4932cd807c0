// The types describe the oldest supported Node.js (tsconfig.json). This file adds the APIs of later
// versions that Kvorum uses where they exist. Each is optional, so the compiler demands a fallback.

declare namespace NodeJS {
  interface Process {
    threadCpuUsage?(previous?: CpuUsage): CpuUsage;
  }
}

declare module 'worker_threads' {
  interface Worker {
    cpuUsage?(): Promise<NodeJS.CpuUsage>;
  }
}

declare module 'fs' {
  interface StatsFsBase<T> {
    frsize?: T;
  }
}

declare module 'perf_hooks' {
  interface EventLoopMonitorOptions {
    samplePerIteration?: boolean;
  }
}

declare module 'async_hooks' {
  interface HookCallbacks {
    trackPromises?: boolean;
  }
}
