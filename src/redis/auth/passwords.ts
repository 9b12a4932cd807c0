// Password hashing that resists guessing: scrypt for passwords that people choose, and SHA-256 for
// long random tokens, which clients hash themselves (`#2bb8…`, as in Redis).
//
//   scrypt:14:8:5:<salt>:<hash>     log2 N, r, p; salt and hash as base64url
//
// scrypt runs on the thread pool, for only a few passwords at a time, because each hash takes 16
// MiB and a fifth of a second of one core. A password that has matched once is cached as a digest
// under a per-process key, so reconnecting is cheap.

import { createHash, createHmac, randomBytes, scrypt, timingSafeEqual } from 'node:crypto';
import { KvorumError } from '../../base/errors.ts';
import { noSuchPassword, RuleError } from '../../parts/access/user-rules.ts';

/** The scrypt parameters that OWASP recommends for 16 MiB. */
const SCRYPT_COST = { log2N: 14, r: 8, p: 5 };
const SALT_BYTES = 16;
const HASH_BYTES = 32;
/**
 * Maximum number of concurrent hashes. Each occupies one of the four threads that also do file I/O.
 */
const CONCURRENT_HASHES_MAX = 2;
/** Maximum number of queued hashes. At 0.2 s each, a longer queue would make logins time out. */
const WAITING_MAX = 50;
const REMEMBERED_MAX = 10_000;
/** Maximum number of password rules per command. Each needs a slow hash, which delays logins. */
const PASSWORD_RULES_MAX = 100;

export class Passwords {
  readonly #key = randomBytes(32);
  /** Digests of the (secret, password) pairs that have matched. */
  readonly #matched = new Set<string>();
  readonly #checks = new Map<string, Promise<boolean>>();
  readonly #waiting: (() => void)[] = [];
  #running = 0;
  /**
   * A dummy secret that is checked for unknown users, so that timing does not reveal which exist.
   */
  readonly #dummySecret = formatSecret(
    SCRYPT_COST,
    randomBytes(SALT_BYTES),
    randomBytes(HASH_BYTES),
  );

  /** Hashes a password into a secret that can be stored. Rejects with OVERLOADED. */
  async hashPassword(password: string): Promise<string> {
    const salt = randomBytes(SALT_BYTES);
    const hash = await this.#withPermit(() => deriveHash(password, salt, SCRYPT_COST));
    const secret = formatSecret(SCRYPT_COST, salt, hash);
    this.#remember(this.#digest(password, secret));
    return secret;
  }

  /** Returns whether the password is known to match one of the secrets, without running scrypt. */
  isKnown(password: string, secrets: readonly string[]): boolean {
    return secrets.some((secret) => {
      if (secret.startsWith('scrypt:')) return this.#matched.has(this.#digest(password, secret));
      return timingSafeEqual(Buffer.from(tokenHash(password)), Buffer.from(secret));
    });
  }

  /** Returns the secret that the password matches, or undefined. Rejects with OVERLOADED. */
  async findMatchingSecret(
    password: string,
    secrets: readonly string[],
  ): Promise<string | undefined> {
    for (const secret of secrets.length === 0 ? [this.#dummySecret] : secrets) {
      if (this.isKnown(password, [secret])) return secret;
      if (secret.startsWith('scrypt:') && (await this.#check(password, secret))) return secret;
    }
    return undefined;
  }

  /** Concurrent logins with the same password, as after a restart, share a single check. */
  #check(password: string, secret: string): Promise<boolean> {
    const digest = this.#digest(password, secret);
    const known = this.#checks.get(digest);
    if (known !== undefined) return known;
    const check = this.#isMatch(password, secret).then((isMatch) => {
      if (isMatch) this.#remember(digest);
      return isMatch;
    });
    this.#checks.set(digest, check);
    const forget = () => void this.#checks.delete(digest);
    check.then(forget, forget);
    return check;
  }

  async #isMatch(password: string, secret: string): Promise<boolean> {
    const [, log2N, r, p, salt = '', hash = ''] = secret.split(':');
    const cost = { log2N: Number(log2N), r: Number(r), p: Number(p) };
    const expected = Buffer.from(hash, 'base64url');
    const found = await this.#withPermit(() => {
      return deriveHash(password, Buffer.from(salt, 'base64url'), cost);
    });
    return found.length === expected.length && timingSafeEqual(found, expected);
  }

  #remember(digest: string): void {
    if (this.#matched.size >= REMEMBERED_MAX) this.#matched.clear();
    this.#matched.add(digest);
  }

  #digest(password: string, secret: string): string {
    return createHmac('sha256', this.#key).update(`${secret} ${password}`, 'latin1').digest('hex');
  }

  async #withPermit<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#running >= CONCURRENT_HASHES_MAX) {
      if (this.#waiting.length >= WAITING_MAX) throw tooManyLogins();
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    } else this.#running += 1;
    try {
      return await work();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#running -= 1;
      else next();
    }
  }
}

/**
 * Returns the rules with the passwords in `>password` and `<password` replaced by hashes. A
 * password that matches one of `secrets` keeps that hash, so repeating a rule changes nothing.
 * Rejects with RuleError or OVERLOADED.
 */
export async function hashPasswordRules(
  words: readonly string[],
  secrets: readonly string[],
  passwords: Passwords,
): Promise<string[]> {
  if (words.filter((word) => /^[<>]/.test(word)).length > PASSWORD_RULES_MAX) {
    throw new RuleError(
      `The rules add or remove more than ${PASSWORD_RULES_MAX} passwords at once`,
    );
  }
  const hashes = new Map<string, string>();
  const hashed: string[] = [];
  for (const word of words) {
    if (!/^[<>]/.test(word)) {
      hashed.push(word);
      continue;
    }
    const password = word.slice(1);
    const isRepeated = hashes.has(password);
    let hash = hashes.get(password);
    if (secrets.length > 0) hash ??= await passwords.findMatchingSecret(password, secrets);
    if (hash === undefined && word.startsWith('<')) throw noSuchPassword(word);
    hash ??= await passwords.hashPassword(password);
    hashes.set(password, hash);
    hashed.push(`${word.startsWith('>') ? '#' : '!'}${hash}`);
    if (word.startsWith('>') || isRepeated) continue;
    // A password can have several hashes (with different salts, or as a token). Remove them all.
    for (const other of secrets.filter((secret) => secret !== hash)) {
      if ((await passwords.findMatchingSecret(password, [other])) !== undefined)
        hashed.push(`!${other}`);
    }
  }
  return hashed;
}

/** Returns the hash of a long random password, as in `#2bb8…`. */
export function tokenHash(token: string): string {
  return createHash('sha256').update(token, 'latin1').digest('hex');
}

function deriveHash(password: string, salt: Buffer, cost: typeof SCRYPT_COST): Promise<Buffer> {
  const options = { N: 2 ** cost.log2N, r: cost.r, p: cost.p };
  return new Promise((resolve, reject) => {
    scrypt(Buffer.from(password, 'latin1'), salt, HASH_BYTES, options, (error, hash) => {
      if (error === null) resolve(hash);
      else reject(error);
    });
  });
}

function formatSecret({ log2N, r, p }: typeof SCRYPT_COST, salt: Buffer, hash: Buffer): string {
  const words = ['scrypt', log2N, r, p, salt.toString('base64url'), hash.toString('base64url')];
  return words.join(':');
}

function tooManyLogins(): KvorumError {
  const fix = 'Try again in a few seconds.';
  return new KvorumError('OVERLOADED', 'too many password checks are queued', fix);
}
