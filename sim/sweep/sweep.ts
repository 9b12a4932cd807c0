// Runs cases at n and at 10 n, and reports the counts that grow faster than Redis documents.

import { messageOf } from '../../src/base/errors.ts';
import { SPREAD_NODES } from '../runs/spread-keyspaces.ts';
import { findExcess } from './growth-oracle.ts';
import { readTotalSteps } from './step-counter.ts';
import type { Dimension, Form, SweepCase } from './sweep-case.ts';
import { type Measurement, SweepCluster } from './sweep-cluster.ts';

export interface Outcome {
  /** The counts that have grown too fast, or the reason why the commands have failed. */
  readonly findings: readonly string[];
  readonly small?: Measurement;
  readonly large?: Measurement;
}

/** The larger size, 10 n. */
const SIZES: Readonly<Record<Dimension, Readonly<Record<Form, number>>>> = {
  keys: { quick: 200, full: 3_000 },
  arguments: { quick: 400, full: 20_000 },
  bytes: { quick: 100_000, full: 1_000_000 },
  'key bytes': { quick: 10_000, full: 10_000 },
  elements: { quick: 1_500, full: 10_000 },
  'stored keys': { quick: 500, full: 10_000 },
  commands: { quick: 200, full: 3_000 },
  clients: { quick: 100, full: 1_000 },
  'waiting clients': { quick: 200, full: 3_000 },
  watchers: { quick: 200, full: 3_000 },
  subscribers: { quick: 200, full: 3_000 },
  patterns: { quick: 400, full: 10_000 },
  consumers: { quick: 600, full: 3_000 },
  definitions: { quick: 10, full: 100 },
};
/** A preparation that takes one command for each element, as for a stream, is slow. */
const QUICK_PIPELINE_MAX = 600;
/** Background work, such as a flush, can spoil a run. A finding must appear in all attempts. */
const ATTEMPTS = 3;
/** A cluster is replaced after this many steps, so that the data of earlier cases stays small. */
const STEPS_PER_CLUSTER = 300_000_000;

export class Sweep {
  readonly #form: Form;
  readonly #clusters = new Map<number, SweepCluster>();
  #replaceAtSteps = 0;

  constructor(form: Form) {
    this.#form = form;
  }

  async run(sweepCase: SweepCase): Promise<Outcome> {
    const nodeCount = sweepCase.isSpread ? SPREAD_NODES : 3;
    const cluster = await this.#findCluster(nodeCount);
    const size = chooseSize(sweepCase, this.#form);
    try {
      const outcome = await compareSizes(cluster, sweepCase, size);
      if (outcome.findings.length === 0) return outcome;
      // An expiring key takes the fast path only if its slot has had such a key, so earlier cases
      // can send the two sizes along different paths. A finding on either path counts.
      const unused = await SweepCluster.start(nodeCount, this.#form);
      if ((await compareSizes(unused, sweepCase, size)).findings.length > 0) return outcome;
      await cluster.addExpiringKeyToEachSlot();
      return await compareSizes(cluster, sweepCase, size);
    } catch (error) {
      this.#clusters.clear();
      return { findings: [`failed: ${messageOf(error)}`] };
    } finally {
      // The upkeep of an index would count towards the costs of later cases.
      if (cluster.hasHadIndexes) this.#clusters.delete(nodeCount);
    }
  }

  async #findCluster(nodeCount: number): Promise<SweepCluster> {
    if (readTotalSteps() > this.#replaceAtSteps) {
      this.#clusters.clear();
      this.#replaceAtSteps = readTotalSteps() + STEPS_PER_CLUSTER;
    }
    const cluster =
      this.#clusters.get(nodeCount) ?? (await SweepCluster.start(nodeCount, this.#form));
    this.#clusters.set(nodeCount, cluster);
    return cluster;
  }
}

function chooseSize(sweepCase: SweepCase, form: Form): number {
  const { dimension, preparation, sizeMax = Infinity, sizeMin = 0 } = sweepCase;
  const size = Math.min(Math.max(SIZES[dimension][form], sizeMin), sizeMax);
  const hasPipeline = preparation.some(({ sender }) => sender === 'each');
  return form === 'quick' && hasPipeline ? Math.min(size, QUICK_PIPELINE_MAX) : size;
}

async function compareSizes(cluster: SweepCluster, sweepCase: SweepCase, size: number) {
  let suspects: ReadonlyMap<string, string> | undefined;
  for (let attempt = 1; ; attempt++) {
    const small = await cluster.measure(sweepCase, size / 10);
    const large = await cluster.measure(sweepCase, size);
    const excess = [...findExcess(sweepCase, { small, large })];
    suspects = new Map(excess.filter(([name]) => suspects?.has(name) ?? true));
    if (suspects.size > 0 && attempt < ATTEMPTS) continue;
    return { findings: [...suspects].map((finding) => finding.join(' ')), small, large };
  }
}
