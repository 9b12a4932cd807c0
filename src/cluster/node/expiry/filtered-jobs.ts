// The background jobs of a node. They run on another thread, which cannot be sent a function, so
// the filter for objects reaches the engine's jobs through modules that import both.

import { STORAGE_JOBS } from '../../../parts/storage/open-engine.ts';

/** Maps each job name to the URL of a module that exports `runJob`. */
export const FILTERED_JOBS: Readonly<Record<string, string>> = {
  ...STORAGE_JOBS,
  flush: new URL('./filtered-flush.ts', import.meta.url).href,
  compaction: new URL('./filtered-compaction.ts', import.meta.url).href,
  send: new URL('./filtered-transfer.ts', import.meta.url).href,
  receive: new URL('./filtered-transfer.ts', import.meta.url).href,
  load: new URL('./filtered-load.ts', import.meta.url).href,
  build: new URL('./filtered-load.ts', import.meta.url).href,
};
