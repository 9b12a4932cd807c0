// Replaces DNS in the processes of local-kubelet.ts, which preload this file. Only the names in the
// JSON file TEST_HOSTS resolve, so no query leaves the machine.

import dns from 'node:dns';
import { readFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { isIP } from 'node:net';

const { lookup } = dns;

dns.lookup = ((name: string, ...rest: unknown[]) => {
  const hosts = JSON.parse(readFileSync(process.env.TEST_HOSTS as string, 'utf8'));
  const address = isIP(name) === 0 ? hosts[name] : name;
  if (address !== undefined) return Reflect.apply(lookup, dns, [address, ...rest]);
  const error = Object.assign(new Error(`getaddrinfo ENOTFOUND ${name}`), { code: 'ENOTFOUND' });
  setImmediate(rest.at(-1) as (error: Error) => void, error);
}) as typeof dns.lookup;
syncBuiltinESMExports();
