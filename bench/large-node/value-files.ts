// Measures whether medium values belong in value files. The engine alone runs once with its default
// threshold and once with 512 bytes. It is filled, and then overwritten at random until garbage
// collection is steady. Each write looks up its key's version first, as a SET does.
//
// CPU times are those of all threads. Cold rows drop the files from the page cache again and again.

import { execFileSync } from 'node:child_process';
import { randomBytes, randomInt } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { openNodeDisk } from '../../src/base/host/disk/node-disk.ts';
import { nodeClock } from '../../src/base/host/node-clock.ts';
import { nodeJobs } from '../../src/base/host/node-jobs.ts';
import { silentLog } from '../../src/base/host/node-log.ts';
import { nodeRandom } from '../../src/base/host/node-random.ts';
import {
  type ClusterId,
  type KeyspaceNumber,
  type NodeId,
  SLOT_COUNT,
  type Slot,
} from '../../src/base/ids.ts';
import { FILTERED_JOBS } from '../../src/cluster/node/expiry/filtered-jobs.ts';
import { actorOf } from '../../src/dynamo/causality/dot.ts';
import { encodeObject } from '../../src/dynamo/causality/object-format.ts';
import { EMPTY_OBJECT, writeSibling } from '../../src/dynamo/causality/siblings.ts';
import { slotOf } from '../../src/dynamo/ring/slot.ts';
import {
  type Engine,
  KeySpan,
  type ScanRange,
  StoredSpan,
} from '../../src/parts/storage/engine.ts';
import type { EngineKey } from '../../src/parts/storage/engine-key.ts';
import { openEngine } from '../../src/parts/storage/open-engine.ts';
import { fixed, table } from '../cluster/markdown.ts';
import { checkPagesCanBeDropped } from '../cluster/page-cache.ts';
import { inFlight } from '../engine/in-flight.ts';
import { allocatedBytes } from '../engine/meter.ts';
import { UsageError } from '../usage-error.ts';

export const USAGE = '[--keys 400000] [--bytes 1000] [--memory-mb 16]';

const THRESHOLDS = [16 * 1024, 512];
const KEYSPACE = 0 as KeyspaceNumber;
const EVERYTHING = { keyspace: KEYSPACE, fromSlot: 0 as Slot, toSlot: (SLOT_COUNT - 1) as Slot };
const OWNER = { clusterId: 'be'.repeat(16) as ClusterId, nodeId: 'be'.repeat(20) as NodeId };
const BATCH_KEYS = 1024;
const PAUSES = 50;
const DISTINCT_VALUES = 1024;
const READS_IN_FLIGHT = 256;
const WARM_READS = 100_000;
const COLD_ROUNDS = 4;
const READS_PER_COLD_ROUND = 2_000;
/** A backup or a transfer reads this part of the slots. */
const READ_SLOTS = { ...EVERYTHING, toSlot: (SLOT_COUNT / 8 - 1) as Slot };

interface Shape {
  readonly keys: number;
  readonly valueBytes: number;
  readonly memoryBytes: number;
}

export async function run(print: (line: string) => void, args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      keys: { type: 'string', default: '400000' },
      bytes: { type: 'string', default: '1000' },
      'memory-mb': { type: 'string', default: '16' },
    },
  });
  const shape = {
    keys: Number(values.keys),
    valueBytes: Number(values.bytes),
    memoryBytes: Number(values['memory-mb']) * 1024 * 1024,
  };
  if (!Object.values(shape).every((each) => Number.isSafeInteger(each) && each > 0)) {
    throw new UsageError('--keys, --bytes and --memory-mb must be positive whole numbers.');
  }
  await checkPagesCanBeDropped();
  const columns: Map<string, string>[] = [];
  for (const threshold of THRESHOLDS) columns.push(await measureThreshold(shape, threshold));
  const names = [...(columns[0]?.keys() ?? [])];
  const rows = names.map((name) => [name, ...columns.map((column) => column.get(name) ?? '')]);
  const head = ['value files from', ...THRESHOLDS.map((bytes) => `${bytes} bytes`)];
  for (const line of table([head, ...rows])) print(line);
}

async function measureThreshold(shape: Shape, largeValueBytes: number) {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-value-files-'));
  const jobs = nodeJobs({ directory, modules: FILTERED_JOBS });
  const disk = await openNodeDisk(directory);
  const host = { disk, jobs, clock: nodeClock(), log: silentLog, random: nodeRandom() };
  const engine = await openEngine(host, OWNER, { memoryBytes: shape.memoryBytes, largeValueBytes });
  try {
    const trial = new Trial(engine, directory, shape);
    await trial.measureWrites();
    await trial.measureReads();
    await trial.measureRanges();
    return trial.figures;
  } finally {
    await engine.close();
    await jobs.close();
    rmSync(directory, { recursive: true, force: true });
  }
}

class Trial {
  readonly figures = new Map<string, string>();
  readonly #engine: Engine;
  readonly #directory: string;
  readonly #shape: Shape;
  readonly #objects: readonly Buffer[];

  constructor(engine: Engine, directory: string, shape: Shape) {
    this.#engine = engine;
    this.#directory = directory;
    this.#shape = shape;
    this.#objects = Array.from({ length: DISTINCT_VALUES }, () => randomObject(shape.valueBytes));
  }

  async measureWrites(): Promise<void> {
    const { keys, valueBytes } = this.#shape;
    await this.#write((id) => id);
    // Garbage reaches its limit within this pass, so the next pass pays for all that it makes.
    await this.#write(() => randomInt(keys));
    let bytesMax = 0;
    let filesMax = 0;
    const cost = await measure(async () => {
      await this.#write(
        () => randomInt(keys),
        async () => {
          bytesMax = Math.max(bytesMax, await allocatedBytes(this.#directory));
          filesMax = Math.max(filesMax, readdirSync(this.#directory).length);
        },
      );
      return keys;
    });
    this.figures.set('SET with its compactions, CPU µs', fixed(cost.cpuUs, 1));
    this.figures.set('bytes written for each byte', fixed(cost.writtenBytes / valueBytes, 1));
    this.figures.set('most space ÷ data', fixed(bytesMax / (keys * valueBytes), 2));
    this.figures.set('most files', fixed(filesMax));
  }

  async measureReads(): Promise<void> {
    this.#runDd('*.kv*', ['of=/dev/null', 'bs=1048576']);
    await this.#read(WARM_READS / 2);
    const warm = await measure(() => this.#read(WARM_READS));
    this.figures.set('GET, warm, CPU µs', fixed(warm.cpuUs, 1));
    const { tableBytes, valueFileBytes } = this.#engine.stats();
    const larger = tableBytes > valueFileBytes ? '*.kvtable' : '*.kvvalues';
    for (const [name, pattern] of [
      ['values cold', larger],
      ['all cold', '*.kv*'],
    ] as const) {
      const cold = await measure(async () => {
        for (let round = 0; round < COLD_ROUNDS; round++) {
          this.#dropPages(pattern);
          await this.#read(READS_PER_COLD_ROUND);
        }
        return COLD_ROUNDS * READS_PER_COLD_ROUND;
      });
      this.#noteCold(`GET, ${name}`, cold);
    }
  }

  async measureRanges(): Promise<void> {
    const engine = this.#engine;
    this.#dropPages('*.kv*');
    const scanned = await measure(async () => {
      let entries = 0;
      for (let range: ScanRange | undefined = READ_SLOTS; range !== undefined;) {
        const portion = await engine.scan(range, { entriesMax: 1000, bytesMax: 1024 * 1024 });
        entries += portion.entries.length;
        range = portion.next;
      }
      return entries;
    });
    this.#noteCold('a key of a backup, cold', scanned);
    this.#dropPages('*.kv*');
    const sent = await measure(async () => {
      const order = { number: 1, sequence: 1, bytesMax: Number.MAX_SAFE_INTEGER };
      const rules = { watermarks: [], isLinearizable: false };
      const outgoing = engine.transfers.send(READ_SLOTS, order, rules);
      await outgoing.written.finally(() => outgoing.discard());
      return engine.countIn(READ_SLOTS);
    });
    this.#noteCold('a key of a transfer, cold', sent);
  }

  #noteCold(name: string, { cpuUs, deviceBytes }: Cost): void {
    this.figures.set(`${name}, CPU µs`, fixed(cpuUs, 1));
    this.figures.set(`${name}, device KB`, fixed(deviceBytes / 1000, 1));
  }

  /** Writes as many values as there are keys. Calls `onPause` at each of PAUSES pauses. */
  async #write(idOf: (count: number) => number, onPause?: () => Promise<void>): Promise<void> {
    const engine = this.#engine;
    const { keys } = this.#shape;
    const span = new KeySpan();
    const found = new StoredSpan();
    for (let count = 0; count < keys; count++) {
      const { keyspace, slot, key } = keyOf(idOf(count));
      const peeked = engine.peekPrefix(span.of({ keyspace, slot, key }), found);
      const isKnown =
        peeked === 'on-disk' ? await engine.get({ keyspace, slot, key }) : peeked === 'found';
      const value = this.#objects[randomInt(DISTINCT_VALUES)] as Buffer;
      while (engine.refusalFor('data') !== undefined || engine.isBacklogged) await sleep(1);
      const { durable } = engine.write([
        { kind: 'put', keyspace, slot, key, value, growth: isKnown ? 0 : 1 },
      ]);
      if (count % BATCH_KEYS === 0) await durable;
      if (count % Math.ceil(keys / PAUSES) !== 0) continue;
      await onPause?.();
      await this.#awaitBackgroundWork();
    }
    await this.#awaitBackgroundWork();
  }

  /** Otherwise the results would depend on how far a busy machine lets compactions fall behind. */
  async #awaitBackgroundWork(): Promise<void> {
    for (let idleChecks = 0; idleChecks < 3; await sleep(20)) {
      const { compactionsRunning, sealedMemtables } = this.#engine.stats();
      idleChecks = compactionsRunning + sealedMemtables === 0 ? idleChecks + 1 : 0;
    }
  }

  #read(count: number): Promise<number> {
    const check = (stored: unknown): undefined => {
      if (stored === undefined) throw new Error('the engine has lost a key');
    };
    return inFlight({ count, inFlightMax: READS_IN_FLIGHT }, () => {
      const stored = this.#engine.get(keyOf(randomInt(this.#shape.keys)));
      return stored instanceof Promise ? stored.then(check) : check(stored);
    });
  }

  #dropPages(pattern: string): void {
    this.#runDd(pattern, ['iflag=nocache', 'count=0']);
  }

  #runDd(pattern: string, operands: readonly string[]): void {
    const args = [this.#directory, '-ignore_readdir_race', '-name', pattern];
    execFileSync('find', [...args, '-exec', 'dd', 'if={}', ...operands, ';'], { stdio: 'ignore' });
  }
}

function keyOf(id: number): EngineKey {
  const key = Buffer.from(`key:${String(id).padStart(9, '0')}`);
  return { keyspace: KEYSPACE, slot: slotOf(key), key };
}

function randomObject(valueBytes: number): Buffer {
  const dot = { actor: actorOf(1, 1), counter: 300 };
  const sibling = {
    dot,
    time: 9,
    expiresAt: 0,
    isTombstone: false,
    value: randomBytes(valueBytes),
  };
  return encodeObject(writeSibling(EMPTY_OBJECT, [], sibling));
}

interface Cost {
  readonly cpuUs: number;
  readonly deviceBytes: number;
  readonly writtenBytes: number;
}

/** Returns the cost of one operation. `work` resolves with the number of operations. */
async function measure(work: () => Promise<number>): Promise<Cost> {
  const before = readUsage();
  const count = await work();
  const after = readUsage();
  const each = (figure: keyof Cost) => (after[figure] - before[figure]) / count;
  return {
    cpuUs: each('cpuUs'),
    deviceBytes: each('deviceBytes'),
    writtenBytes: each('writtenBytes'),
  };
}

function readUsage(): Cost {
  const { user, system } = process.cpuUsage();
  const io = readFileSync('/proc/self/io', 'utf8');
  const field = (name: string) => Number(new RegExp(`^${name}: (\\d+)`, 'm').exec(io)?.[1]);
  return {
    cpuUs: user + system,
    deviceBytes: field('read_bytes'),
    writtenBytes: field('write_bytes'),
  };
}
