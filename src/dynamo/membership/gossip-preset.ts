// The gossip intervals and failure detection thresholds for three kinds of network. All nodes of a
// cluster must use the same preset.
//
// A node that dies without closing its connections (an unplugged cable, a frozen machine) is
// considered down about `intervalMs + pauseMs + 6 · deviationMsMin` after its last message.
// `npm run bench -- gossip` measures their traffic and detection times.

export interface GossipPreset {
  /** Time between two rounds of a node. */
  readonly intervalMs: number;
  /**
   * Number of members contacted in each round. Three reach a thousand nodes in about six rounds.
   */
  readonly fanOut: number;
  /**
   * Timeout of a gossip exchange in milliseconds. An exchange that takes longer counts as failed.
   */
  readonly answerMs: number;
  /** Additional silence that is not suspicious yet, for a busy event loop or a resent packet. */
  readonly pauseMs: number;
  /**
   * A member that responds to nothing for this long, while a request of the replicated log waits
   * for it, is `silent`. It outlasts the stalls of a busy event loop and two resent packets.
   */
  readonly silenceMs: number;
  /** The limit for a member that has lately responded at once. It outlasts one resent packet. */
  readonly silenceMsMin: number;
  /** Lower bound for the assumed standard deviation of the time between heartbeats. */
  readonly deviationMsMin: number;
  /**
   * A member becomes `slow` when its smoothed response time exceeds this, and recovers below half
   * of it.
   */
  readonly slowMs: number;
  /** Maximum message size. The most outdated entries are sent first, and the rest waits. */
  readonly messageBytesMax: number;
  /** The preset for the members of the node's own data center, if the cluster has several. */
  readonly near?: GossipPreset;
}

/** The preset for one data center. Its 1,400-byte messages fit into one packet. */
const LAN = {
  intervalMs: 250,
  fanOut: 3,
  answerMs: 500,
  pauseMs: 1_400,
  silenceMs: 1_100,
  silenceMsMin: 400,
  deviationMsMin: 80,
  slowMs: 250,
  messageBytesMax: 1_400,
} as const satisfies GossipPreset;

export const GOSSIP_PRESETS = {
  /** The preset for all nodes on one machine, which may be busy. */
  loopback: {
    intervalMs: 200,
    fanOut: 3,
    answerMs: 400,
    pauseMs: 1_400,
    silenceMs: 1_100,
    silenceMsMin: 400,
    deviationMsMin: 80,
    slowMs: 250,
    messageBytesMax: 8_192,
  },
  lan: LAN,
  /** The preset for distant data centers with round trips of 300 ms and some packet loss. */
  wan: {
    intervalMs: 1_000,
    fanOut: 3,
    answerMs: 2_000,
    pauseMs: 4_000,
    silenceMs: 4_000,
    silenceMsMin: 4_000,
    deviationMsMin: 300,
    slowMs: 1_500,
    messageBytesMax: 1_400,
    near: LAN,
  },
} as const satisfies Record<string, GossipPreset>;

/** Returns whether each round reaches every other member of a cluster of `members` nodes. */
export function reachesAll({ fanOut }: GossipPreset, members: number): boolean {
  return members - 1 <= fanOut;
}

export type GossipPresetName = keyof typeof GOSSIP_PRESETS;
