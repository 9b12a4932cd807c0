// The checksum at the end of an RDB file and of a DUMP: CRC-64 with the Jones polynomial,
// reflected. Each 64-bit number is kept as two 32-bit halves, because BigInt would take thirty
// times as long. Long inputs take eight bytes in each step ("slicing by 8").

const POLYNOMIAL = { high: 0x95ac9329, low: 0xac4bc9b5 };

const STEP_BYTES = 8;
/** Creating a DataView costs more than it saves for shorter inputs. */
const SLICED_BYTES_MIN = 64;

/** The entry `256 * n + byte` is the checksum of that byte followed by n zero bytes. */
const HIGH = new Int32Array(256 * STEP_BYTES);
const LOW = new Int32Array(256 * STEP_BYTES);
for (let byte = 0; byte < 256; byte++) {
  let high = 0;
  let low = byte;
  for (let bit = 0; bit < 8; bit++) {
    const isOdd = (low & 1) === 1;
    low = (low >>> 1) | (high << 31);
    high >>>= 1;
    if (isOdd) {
      high ^= POLYNOMIAL.high;
      low ^= POLYNOMIAL.low;
    }
  }
  HIGH[byte] = high;
  LOW[byte] = low;
}
for (let at = 256; at < HIGH.length; at++) {
  const high = HIGH[at - 256]!;
  const low = LOW[at - 256]!;
  LOW[at] = LOW[low & 0xff]! ^ ((low >>> 8) | (high << 24));
  HIGH[at] = HIGH[low & 0xff]! ^ (high >>> 8);
}

export class Crc64 {
  #high = 0;
  #low = 0;

  add(bytes: Buffer): void {
    const sliced = bytes.length < SLICED_BYTES_MIN ? 0 : this.#addSteps(bytes);
    let high = this.#high;
    let low = this.#low;
    for (let i = sliced; i < bytes.length; i++) {
      const index = (low ^ (bytes[i] as number)) & 0xff;
      low = (LOW[index] as number) ^ ((low >>> 8) | (high << 24));
      high = (HIGH[index] as number) ^ (high >>> 8);
    }
    this.#high = high;
    this.#low = low;
  }

  /** Returns the checksum as Redis stores it: eight bytes in little-endian order. */
  bytes(): Buffer {
    const bytes = Buffer.allocUnsafe(8);
    bytes.writeInt32LE(this.#low, 0);
    bytes.writeInt32LE(this.#high, 4);
    return bytes;
  }

  /** Whether the eight little-endian `bytes` equal this checksum. */
  matches(bytes: Buffer): boolean {
    return bytes.readInt32LE(0) === this.#low && bytes.readInt32LE(4) === this.#high;
  }

  /** Adds all complete steps, and returns their length. */
  #addSteps(bytes: Buffer): number {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const end = bytes.length - (bytes.length % STEP_BYTES);
    let high = this.#high;
    let low = this.#low;
    for (let at = 0; at < end; at += STEP_BYTES) {
      const first = low ^ view.getInt32(at, true);
      const second = high ^ view.getInt32(at + 4, true);
      const a = 7 * 256 + (first & 0xff);
      const b = 6 * 256 + ((first >>> 8) & 0xff);
      const c = 5 * 256 + ((first >>> 16) & 0xff);
      const d = 4 * 256 + (first >>> 24);
      const e = 3 * 256 + (second & 0xff);
      const f = 2 * 256 + ((second >>> 8) & 0xff);
      const g = 256 + ((second >>> 16) & 0xff);
      const h = second >>> 24;
      low = LOW[a]! ^ LOW[b]! ^ LOW[c]! ^ LOW[d]! ^ LOW[e]! ^ LOW[f]! ^ LOW[g]! ^ LOW[h]!;
      high = HIGH[a]! ^ HIGH[b]! ^ HIGH[c]! ^ HIGH[d]! ^ HIGH[e]! ^ HIGH[f]! ^ HIGH[g]! ^ HIGH[h]!;
    }
    this.#high = high;
    this.#low = low;
    return end;
  }
}
