// Finds the large buffers in the order of a background job, such as the batch of a load. They move
// to the job thread without a copy, and tell its heap governor how much garbage to expect.

/** A large buffer is a property of the order, or of an object in it. */
const DEPTH_MAX = 2;
const LARGE_BYTES = 256 * 1024;

export function listLargeBuffers(order: unknown): ArrayBuffer[] {
  return [...new Set(findLargeBuffers(order, DEPTH_MAX))];
}

function findLargeBuffers(value: unknown, depth: number): ArrayBuffer[] {
  if (value instanceof Uint8Array) {
    const { buffer } = value;
    return buffer instanceof ArrayBuffer && buffer.byteLength >= LARGE_BYTES ? [buffer] : [];
  }
  if (depth === 0 || typeof value !== 'object' || value === null || Array.isArray(value)) return [];
  return Object.values(value).flatMap((each) => findLargeBuffers(each, depth - 1));
}
