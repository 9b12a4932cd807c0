// How two nodes get to know each other on a new connection. Without a cluster secret each says its
// address in a preamble, and the caller goes on at once:
//
//   caller   preamble, frames …
//   answerer preamble
//
// A node that knows a secret says so in its preamble (frame-stream.ts). If both do, they prove it
// before any other frame, which takes two round trips:
//
//   caller   preamble                     proof                            frames …
//   answerer          preamble, challenge        proof
//
//   challenge   32 random bytes of the answerer
//   proof       of the caller: 32 random bytes of its own | its HMAC; of the answerer: its HMAC
//   HMAC        SHA-256 under the secret, of: text "kvorum caller" or "kvorum answerer"
//               | both random numbers, that of the answerer first | text address of the caller
//               | text address of the answerer | bytes channel
//
// So the secret itself is never sent, and what somebody has overheard is of no use: both sides add
// random bytes. `channel` is what only the two ends of a TLS connection know (RFC 9266), or empty
// without TLS. So nobody can stand in the middle of an encrypted connection and pass the proofs on,
// and certificates of nodes that share a secret need not be verified.

import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { ByteWriter } from '../base/bytes.ts';
import { KvorumError } from '../base/errors.ts';
import type { Address } from '../base/ids.ts';
import { frameOf, preambleOf, readPreamble } from './frame-stream.ts';

const NONCE_BYTES = 32;
const HMAC_BYTES = 32;

export interface GreetingOptions {
  readonly socket: Socket;
  readonly send: (bytes: Buffer) => void;
  /** The address of this node. */
  readonly own: Address;
  /** The secrets that this node accepts. It proves the first one. Empty: it knows none. */
  readonly secrets: readonly Buffer[];
  /** Whether a peer that knows no secret is refused, if this node knows one. */
  readonly mustProve: boolean;
}

/** The part of the node that opened the connection. */
export class CallerGreeting {
  readonly #options: GreetingOptions;
  #answerer: Address | undefined;
  #nonces: Buffer | undefined;

  constructor(options: GreetingOptions) {
    this.#options = options;
  }

  /** Sends the preamble; answers whether other frames may follow at once. */
  begin(): boolean {
    const { send, own, secrets } = this.#options;
    const knowsSecret = secrets.length > 0;
    send(preambleOf(own, knowsSecret));
    return !knowsSecret;
  }

  /**
   * Reads the next frame of the peer; answers its address when the greeting is over. Throws
   * a KvorumError if the peer is no node of this cluster.
   */
  read(frame: Buffer): Address | undefined {
    const { secrets, mustProve } = this.#options;
    const [secret] = secrets;
    if (this.#answerer === undefined) {
      const { sender, knowsSecret } = readPreamble(frame);
      if (secret !== undefined && !knowsSecret && mustProve) throw stranger(UNPROVEN);
      this.#answerer = sender;
      return secret === undefined || !knowsSecret ? sender : undefined;
    }
    if (secret === undefined) throw stranger('it sent frames the wrong way');
    const parties = { ...this.#options, caller: this.#options.own, answerer: this.#answerer };
    if (this.#nonces === undefined) {
      if (frame.length !== NONCE_BYTES) throw stranger('its challenge has another length');
      const own = randomBytes(NONCE_BYTES);
      this.#nonces = Buffer.concat([frame, own]);
      const proof = proofOf({ ...parties, by: 'caller', secret, nonces: this.#nonces });
      this.#options.send(frameOf(Buffer.concat([own, proof])));
      return undefined;
    }
    const expected = proofOf({ ...parties, by: 'answerer', secret, nonces: this.#nonces });
    if (isSame(frame, expected)) return this.#answerer;
    throw stranger(OTHER_SECRET);
  }
}

export interface AnswererOptions extends GreetingOptions {
  /** Why a caller may not come in whatever it knows; undefined if it may. */
  readonly refusalOf: (caller: Address) => string | undefined;
}

/** The part of the node that accepted the connection. It says nothing to whom it refuses. */
export class AnswererGreeting {
  readonly #options: AnswererOptions;
  #caller: Address | undefined;
  #nonce: Buffer | undefined;

  constructor(options: AnswererOptions) {
    this.#options = options;
  }

  /** The address that the caller says it has, which it may not have proven. */
  get caller(): Address | undefined {
    return this.#caller;
  }

  /**
   * Reads the next frame of the caller; answers its address when the greeting is over. Throws
   * a KvorumError if the caller is no node of this cluster.
   */
  read(frame: Buffer): Address | undefined {
    const { socket, send, own, secrets, mustProve } = this.#options;
    if (this.#caller === undefined || this.#nonce === undefined) {
      const { sender, knowsSecret } = readPreamble(frame);
      this.#caller = sender;
      const refusal = this.#options.refusalOf(sender);
      if (refusal !== undefined) throw stranger(refusal);
      if (secrets.length > 0 && !knowsSecret && mustProve) throw stranger(UNPROVEN);
      const preamble = preambleOf(own, secrets.length > 0);
      if (secrets.length === 0 || !knowsSecret) {
        send(preamble);
        return sender;
      }
      this.#nonce = randomBytes(NONCE_BYTES);
      send(Buffer.concat([preamble, frameOf(this.#nonce)]));
      return undefined;
    }
    const nonces = Buffer.concat([this.#nonce, frame.subarray(0, NONCE_BYTES)]);
    const parties = { socket, nonces, caller: this.#caller, answerer: own };
    const proof = frame.subarray(NONCE_BYTES);
    const secret = secrets.find((each) => {
      return isSame(proof, proofOf({ ...parties, by: 'caller', secret: each }));
    });
    if (secret === undefined) throw stranger(OTHER_SECRET);
    send(frameOf(proofOf({ ...parties, by: 'answerer', secret })));
    return this.#caller;
  }
}

const UNPROVEN = 'it does not prove that it knows the cluster secret';
const OTHER_SECRET = 'it has another cluster secret';

function stranger(why: string): KvorumError {
  return new KvorumError('UNREACHABLE', why, 'See docs/operating/tls.md.');
}

interface Proof {
  readonly by: 'caller' | 'answerer';
  readonly secret: Buffer;
  readonly nonces: Buffer;
  readonly caller: Address;
  readonly answerer: Address;
  readonly socket: Socket;
}

function proofOf({ by, secret, nonces, caller, answerer, socket }: Proof): Buffer {
  const writer = new ByteWriter();
  writer.text(`kvorum ${by}`);
  writer.raw(nonces);
  writer.text(caller);
  writer.text(answerer);
  writer.bytes(channelOf(socket));
  return createHmac('sha256', secret).update(writer.view()).digest();
}

function channelOf(socket: Socket): Buffer {
  if (!(socket instanceof TLSSocket)) return Buffer.alloc(0);
  return socket.exportKeyingMaterial(HMAC_BYTES, 'EXPORTER-Channel-Binding', Buffer.alloc(0));
}

function isSame(given: Buffer, expected: Buffer): boolean {
  return given.length === expected.length && timingSafeEqual(given, expected);
}
