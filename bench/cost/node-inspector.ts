// Reads the counters and profiles of a node through V8's inspector. The node needs no code for
// this, so any release can be measured.

import { once } from 'node:events';
import type { HeapProfiler, Profiler, Runtime } from 'node:inspector';
import type { RunningNode } from '../../test/support/cluster-fixture.ts';

/** The flag of Node.js that opens the inspector on a free port. */
export const INSPECTOR_FLAG = '--inspect=127.0.0.1:0';
const BYTES_PER_SAMPLE = 8_192;

export class NodeInspector {
  readonly node: RunningNode;
  readonly #socket: WebSocket;
  readonly #calls = new Map<number, PromiseWithResolvers<unknown>>();
  #nextId = 1;

  /** The connection closes when the node stops. */
  static async connect(node: RunningNode): Promise<NodeInspector> {
    const url = /ws:\/\/\S+/.exec(node.log)?.[0];
    if (url === undefined) throw new Error(`${node.name} was started without ${INSPECTOR_FLAG}`);
    const socket = new WebSocket(url);
    await once(socket, 'open', { signal: AbortSignal.timeout(60_000) });
    return new NodeInspector(node, socket);
  }

  private constructor(node: RunningNode, socket: WebSocket) {
    this.node = node;
    this.#socket = socket;
    socket.onmessage = ({ data }) => {
      const { id, result, error } = JSON.parse(data);
      if (error === undefined) this.#calls.get(id)?.resolve(result);
      else this.#calls.get(id)?.reject(new Error(error.message));
      this.#calls.delete(id);
    };
    socket.onclose = () => {
      for (const { reject } of this.#calls.values()) reject(new Error(`${node.name} has stopped`));
    };
  }

  /** Starts to count the bytes that the main thread allocates on its heap. */
  async startHeapCount(): Promise<void> {
    await this.#count(`globalThis.endHeapCount = (${countHeapBytes})(), 0`);
  }

  endHeapCount(): Promise<number> {
    return this.#count('endHeapCount()');
  }

  /** Returns the bytes, in both directions, of the connections that other nodes have opened. */
  readPeerBytes(): Promise<number> {
    return this.#count(`process._getActiveHandles()
      .filter((socket) => socket.localPort === ${this.node.peerPort})
      .reduce((sum, socket) => sum + socket.bytesRead + socket.bytesWritten, 0)`);
  }

  /** Samples all allocations during `work`, including objects that have been collected. */
  async profileHeap(work: () => Promise<unknown>): Promise<HeapProfiler.SamplingHeapProfile> {
    await this.#call('HeapProfiler.startSampling', {
      samplingInterval: BYTES_PER_SAMPLE,
      includeObjectsCollectedByMajorGC: true,
      includeObjectsCollectedByMinorGC: true,
    });
    await work();
    return (await this.#call<HeapProfiler.StopSamplingReturnType>('HeapProfiler.stopSampling'))
      .profile;
  }

  async profileCpu(work: () => Promise<unknown>): Promise<Profiler.Profile> {
    await this.#call('Profiler.enable');
    await this.#call('Profiler.start');
    await work();
    return (await this.#call<Profiler.StopReturnType>('Profiler.stop')).profile;
  }

  async #count(expression: string): Promise<number> {
    const { result } = await this.#call<Runtime.EvaluateReturnType>('Runtime.evaluate', {
      expression,
    });
    if (typeof result.value === 'number') return result.value;
    throw new Error(`Node.js ${process.version} returns no number for ${expression}`);
  }

  #call<Result>(method: string, params: object = {}): Promise<Result> {
    if (this.#socket.readyState !== WebSocket.OPEN)
      throw new Error(`${this.node.name} has stopped`);
    const id = this.#nextId++;
    const call = Promise.withResolvers<unknown>();
    this.#calls.set(id, call);
    this.#socket.send(JSON.stringify({ id, method, params }));
    return call.promise as Promise<Result>;
  }
}

/**
 * Runs in the node, and returns the function that ends the count: the growth of the heap plus what
 * the collections have freed. V8's `total_allocated_bytes` would be too high, because each query of
 * the heap governor adds up to 1.5 MB to it.
 */
function countHeapBytes(): () => number {
  const { GCProfiler, getHeapStatistics } = process.getBuiltinModule('v8');
  const profiler = new GCProfiler();
  profiler.start();
  const startBytes = getHeapStatistics().used_heap_size;
  return () => {
    let bytes = getHeapStatistics().used_heap_size - startBytes;
    for (const { beforeGC, afterGC } of profiler.stop().statistics) {
      bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
    }
    return bytes;
  };
}
