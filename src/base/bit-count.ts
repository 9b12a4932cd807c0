// Counts the elements of a set that is stored as a mask of 32 bits.

/** Number of set bits (Warren: "Hacker's Delight", 2nd ed., 2012, section 5-1). */
export function countBits(bits: number): number {
  let x = bits - ((bits >>> 1) & 0x5555_5555);
  x = (x & 0x3333_3333) + ((x >>> 2) & 0x3333_3333);
  return Math.imul((x + (x >>> 4)) & 0x0f0f_0f0f, 0x0101_0101) >>> 24;
}
