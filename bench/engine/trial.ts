// One round of one engine in its own process, so that heap, caches and garbage are not shared:
//
//   node --expose-gc bench/engine/trial.ts NAME '{"keys":1000000,"seed":1,…}'
//
// It prints a line of JSON for each phase, and removes its directory at the end.

import { rmSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { loadRival } from '../rivals/installed-rivals.ts';
import { measureAmplification } from './amplification.ts';
import { measureMachine } from './calibration.ts';
import { measureLargeValues } from './large-values.ts';
import { Meter } from './meter.ts';
import { measureSyncedWrites } from './synced-writes.ts';
import type { Trial } from './trial-context.ts';
import type { Phase, TrialOptions } from './trial-options.ts';
import { measureUnsynced } from './unsynced-phases.ts';
import { Workload } from './workload.ts';

async function run(trial: Trial): Promise<void> {
  const { rival, options, meter, directory } = trial;
  const isRequested = (phase: Phase) => options.phases.includes(phase);
  await measureMachine(meter);
  const parts: [boolean, (trial: Trial) => Promise<void>][] = [
    [options.phases.some((phase) => !hasOwnStore(phase)), measureUnsynced],
    [isRequested('synced') && rival.canSync, measureSyncedWrites],
    [isRequested('amplification'), measureAmplification],
    [isRequested('large'), measureLargeValues],
  ];
  for (const [isWanted, measure] of parts) {
    if (!isWanted) continue;
    // Each part of the trial has its own directory, and only one directory exists at a time, to
    // save disk space.
    const partDirectory = await mkdtemp(join(directory, 'part-'));
    await measure({ ...trial, directory: partDirectory });
    await rm(partDirectory, { recursive: true });
  }
}

function hasOwnStore(phase: Phase): boolean {
  return phase === 'synced' || phase === 'amplification' || phase === 'large';
}

const [name = '', text = '{}'] = process.argv.slice(2);
const options = JSON.parse(text) as TrialOptions;
const directory = await mkdtemp(join(options.under ?? tmpdir(), 'kvorum-bench-'));
const remove = () => rmSync(directory, { recursive: true, force: true });
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.once(signal, () => {
    remove();
    process.exit(1);
  });
}
const meter = new Meter(options.title);
try {
  const workload = new Workload(options.keys, options.seed);
  await run({ rival: loadRival(name), options, workload, meter, directory });
} finally {
  meter.end();
  remove();
}
