// Computes the checksum of a TCP segment in an Ethernet frame (RFC 9293, section 3.1, and RFC
// 1071). Kernels offload the checksum to the network card, but a frame that is tunnelled to a
// program never passes through a network card.
//
//   14 bytes Ethernet │ 20 … 60 bytes IPv4 │ TCP: … 16 checksum …

const ETHERNET_BYTES = 14;
const IPV4 = 0x0800;
const TCP = 6;
const CHECKSUM_AT = 16;

/**
 * Writes the checksum into `frame`. A frame without a complete TCP segment over IPv4 stays
 * unchanged.
 */
export function writeTcpChecksum(frame: Buffer): void {
  if (frame.length < ETHERNET_BYTES + 20 || frame.readUInt16BE(12) !== IPV4) return;
  if (frame[ETHERNET_BYTES + 9] !== TCP) return;
  const tcpAt = ETHERNET_BYTES + 4 * ((frame[ETHERNET_BYTES] as number) & 15);
  const end = ETHERNET_BYTES + frame.readUInt16BE(ETHERNET_BYTES + 2);
  if (end > frame.length || tcpAt + CHECKSUM_AT + 2 > end) return;
  frame.writeUInt16BE(0, tcpAt + CHECKSUM_AT);
  // The pseudo header: both addresses, the protocol and the length.
  const pseudo = sumOf(frame, ETHERNET_BYTES + 12, ETHERNET_BYTES + 20) + TCP + (end - tcpAt);
  frame.writeUInt16BE(
    ~foldCarries(pseudo + sumOf(frame, tcpAt, end)) & 0xffff,
    tcpAt + CHECKSUM_AT,
  );
}

/** Sum of 16-bit words; an odd last byte is the upper half of a word. */
function sumOf(bytes: Buffer, from: number, end: number): number {
  let sum = 0;
  for (let at = from; at < end - 1; at += 2) {
    sum += ((bytes[at] as number) << 8) | (bytes[at + 1] as number);
  }
  return (end - from) % 2 === 0 ? sum : sum + ((bytes[end - 1] as number) << 8);
}

function foldCarries(sum: number): number {
  let rest = sum;
  while (rest > 0xffff) rest = (rest & 0xffff) + Math.floor(rest / 0x10000);
  return rest;
}
