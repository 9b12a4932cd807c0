// Decides whether a busy node lingers after a wave of batches (pacer.ts). Most clients send
// their next command as soon as they have a reply. If the next wave began at once, they would just
// miss it, and two halves of the clients would take turns:
//
//   at once      │ A B │ C D │ A B │ C D │        each command waits for two waves
//   lingering    │ A B C D │·│ A B C D │·│        each command waits for one wave
//
// So the node waits for about as many clients as the wave has served. It counts clients instead of
// identifying them, because the next command of a client may be for another node's group.

/** A node does not linger for fewer clients, so their latency stays as low as possible. */
const CLIENTS_MIN = 8;
/** The fixed cost of a wave matters little for this many commands. */
const COMMANDS_ENOUGH = 32;
/** The share of the served clients that is awaited. The others may pause between their commands. */
const AWAITED_SHARE = 0.9;
/** Lingering was futile if a smaller share of the awaited clients has come. */
const FUTILE_SHARE = 0.25;
/** Each futile attempt in a row doubles the number of waves until the next, up to this limit. */
const BACKOFF_WAVES_MAX = 32;

export class Linger {
  /** The clients and the number of the commands that have arrived for the next wave. */
  readonly #clients = new Set<object>();
  #commandCount = 0;
  /** The number of clients that are awaited after the current wave. */
  #awaitedCount = 0;
  /** The number of clients that had arrived when the node began to linger. */
  #earlyCount = 0;
  #backoffWaves = 0;
  #nextBackoffWaves = 1;
  readonly #clientsMin: number;

  constructor(clientsMin = CLIENTS_MIN) {
    this.#clientsMin = clientsMin;
  }

  /** Whether the node would linger if the batches of the wave ended now. */
  get isWorthwhile(): boolean {
    if (this.#backoffWaves > 0 || this.#commandCount >= COMMANDS_ENOUGH) return false;
    return this.#awaitedCount > 0 && this.#awaitedCount + this.#clients.size >= this.#clientsMin;
  }

  /** Whether enough has arrived since begin(). */
  get isComplete(): boolean {
    return this.#commandCount >= COMMANDS_ENOUGH || this.#returnedCount >= this.#awaitedCount;
  }

  get #returnedCount(): number {
    return this.#clients.size - this.#earlyCount;
  }

  noteCommand(client: object): void {
    if (this.#commandCount >= COMMANDS_ENOUGH) return;
    this.#commandCount += 1;
    this.#clients.add(client);
  }

  /** Records that an awaited client has sent a command which does not join the next wave. */
  noteDeparture(): void {
    this.#awaitedCount -= 1;
  }

  /** Records that the next wave has work which must not wait for further clients. */
  noteUrgentWork(): void {
    this.#commandCount = COMMANDS_ENOUGH;
  }

  noteWaveStart(): void {
    this.#awaitedCount = Math.ceil(AWAITED_SHARE * this.#clients.size);
    this.#backoffWaves = Math.max(0, this.#backoffWaves - 1);
    this.#commandCount = 0;
    this.#clients.clear();
  }

  begin(): void {
    this.#earlyCount = this.#clients.size;
  }

  /** Backs off if the clients have stayed away. They may be waiting to read a marked key. */
  end(): void {
    const wasFutile = this.#returnedCount < FUTILE_SHARE * this.#awaitedCount;
    if (wasFutile && !this.isComplete) {
      this.#backoffWaves = this.#nextBackoffWaves;
      this.#nextBackoffWaves = Math.min(2 * this.#backoffWaves, BACKOFF_WAVES_MAX);
    } else this.#nextBackoffWaves = 1;
  }
}
