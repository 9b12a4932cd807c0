// The checksum at the end of an RDB file and of a DUMP: CRC-64 with the Jones polynomial,
// reflected. Each 64-bit number is kept as two 32-bit halves, because BigInt would take thirty
// times as long.

const POLYNOMIAL = { high: 0x95ac9329, low: 0xac4bc9b5 };

const HIGH = new Int32Array(256);
const LOW = new Int32Array(256);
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

export class Crc64 {
  #high = 0;
  #low = 0;

  add(bytes: Buffer): void {
    let high = this.#high;
    let low = this.#low;
    for (let i = 0; i < bytes.length; i++) {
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
}
