import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { copyFileSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { connect as tlsConnect } from 'node:tls';
import {
  eventually,
  Listener,
  networkContract,
} from '../../../../test/support/host/network.contract.ts';
import {
  type Issued,
  TestAuthority,
  tlsPathOf,
} from '../../../../test/support/host/test-certificates.ts';
import { readNodeConfig } from '../../../tools/config/node-config.ts';
import { type Address, splitAddress } from '../../ids.ts';
import type { Endpoint, Log, LogFields } from '../host.ts';
import { nodeClock } from '../node-clock.ts';
import { silentLog } from '../node-log.ts';
import { frameOf, preambleOf } from './frame-stream.ts';
import { probePeer } from './probe-peer.ts';
import { type NodeSecurity, openSecurity, type SecurityOptions } from './security.ts';
import { tcpNetwork } from './tcp-network.ts';

const DAY_MS = 86_400_000;
const LOOPBACK = '127.0.0.1:0' as Address;
let aheadMs = 0;
const clock = { ...nodeClock(), wallMs: () => Date.now() + aheadMs };
const awake = setInterval(() => undefined, 1_000);
const authority = new TestAuthority();
const node = authority.issue('n1');
const closers: (() => unknown)[] = [() => authority.remove(), () => clearInterval(awake)];
after(async () => {
  for (const close of closers.reverse()) await close();
});

function secretFile(name: string, ...secrets: readonly string[]): string {
  const path = join(authority.folder, name);
  writeFileSync(path, `${secrets.join('\n')}\n`);
  return path;
}

const OURS = 'a'.repeat(32);
const secret = secretFile('secret', OURS);

interface Kind {
  readonly issued?: Issued;
  readonly ca?: string;
  readonly secret?: string;
  readonly tls?: 'off' | 'optional' | 'required';
  readonly isOpen?: boolean;
}

function optionsOf({ issued = node, ca, secret, tls = 'required', isOpen = false }: Kind) {
  const options: SecurityOptions = {
    tls:
      tls === 'off'
        ? undefined
        : {
            cert: tlsPathOf(issued.cert),
            key: tlsPathOf(issued.key),
            ca: ca === undefined ? undefined : tlsPathOf(ca),
          },
    isTlsRequired: tls === 'required',
    secret: secret === undefined ? undefined : tlsPathOf(secret, '--cluster-secret-file'),
    isOpen,
  };
  return options;
}

async function secured(kind: Kind, log: Log = silentLog): Promise<NodeSecurity> {
  const security = await openSecurity(optionsOf(kind), { clock, log, lookMs: 20 });
  closers.push(() => security.close());
  return security;
}

/** A network endpoint that records the frames it receives and the lines it logs. */
class TestEndpoint {
  readonly heard = new Listener();
  readonly lines: { readonly event: string; readonly [field: string]: unknown }[] = [];
  endpoint!: Endpoint;

  static async open(kind: Kind | 'plain'): Promise<TestEndpoint> {
    const end = new TestEndpoint();
    const write = (event: string, fields?: LogFields) => void end.lines.push({ event, ...fields });
    const log = { error: write, warn: write, info: write, debug: write };
    const security = kind === 'plain' ? undefined : await secured(kind, log);
    end.endpoint = await tcpNetwork({ log, security }).open(LOOPBACK, end.heard);
    closers.push(() => end.endpoint.close());
    return end;
  }

  logged(event: string) {
    return this.lines.find((line) => line.event === event);
  }
}

async function assertDelivery(from: TestEndpoint, to: TestEndpoint): Promise<void> {
  const before = to.heard.frames.length;
  from.endpoint.send(to.endpoint.address, Buffer.from('hello'));
  await eventually(clock, () => to.heard.frames.length > before);
  equal(String(to.heard.frames.at(-1)), 'hello');
}

/** Asserts that `to` rejects `from`, and returns the reason. */
async function refusal(from: TestEndpoint, to: TestEndpoint): Promise<string> {
  from.endpoint.send(to.endpoint.address, Buffer.from('hello'));
  await eventually(clock, () => from.heard.lost.length > 0);
  return String((to.logged('connection-refused') ?? from.logged('peer-lost'))?.why);
}

networkContract('tcp network with TLS and a secret', async (body) => {
  const network = tcpNetwork({ log: silentLog, security: await secured({ secret }) });
  const addresses = { hereAddress: LOOPBACK, thereAddress: LOOPBACK };
  await body({ here: network, there: network, ...addresses, clock });
});

test('either a secret or mutual TLS is enough to connect', async () => {
  for (const kind of [{ secret, tls: 'off' }, { ca: authority.ca }] as const) {
    const [a, b] = [await TestEndpoint.open(kind), await TestEndpoint.open(kind)];
    await assertDelivery(a, b);
    await assertDelivery(b, a);
  }
});

test('a secret matches regardless of the encoding of its file', async () => {
  const ours = await TestEndpoint.open({ secret, tls: 'off' });
  for (const [name, bytes] of [
    ['utf-8 with a mark', Buffer.from(`\uFEFF${OURS}\r\n`)],
    ['utf-16', Buffer.from(`\uFEFF${OURS}\r\n`, 'utf16le')],
  ] as const) {
    const path = secretFile(name);
    writeFileSync(path, bytes);
    const other = await TestEndpoint.open({ secret: path, tls: 'off' });
    await assertDelivery(ours, other);
    await assertDelivery(other, ours);
  }
});

test('a peer with a missing or different secret is rejected in both directions', async () => {
  const ours = await TestEndpoint.open({ secret, tls: 'off' });
  const other = await TestEndpoint.open({
    secret: secretFile('other', 'b'.repeat(32)),
    tls: 'off',
  });
  const outsider = await TestEndpoint.open('plain');
  equal(await refusal(other, ours), 'it has a different cluster secret');
  equal(ours.logged('connection-refused')?.sender, other.endpoint.address);
  ours.lines.length = 0;
  equal(await refusal(outsider, ours), 'it does not prove that it knows the cluster secret');
  equal(ours.logged('connection-refused')?.sender, outsider.endpoint.address);
  ours.lines.length = 0;
  equal(await refusal(ours, outsider), 'it does not prove that it knows the cluster secret');
});

test('a caller finds out why it cannot talk to a peer', async () => {
  const foreign = new TestAuthority();
  closers.push(() => foreign.remove());
  const plain = { tls: 'off' } as const;
  const withSecret = { ...plain, secret };
  const mutual = { ca: authority.ca };
  const misnamed = { ...mutual, issued: authority.issue('n2', { hosts: 'DNS:n2.test' }) };
  const cases: readonly (readonly [caller: Kind, peer: Kind, RegExp])[] = [
    [plain, plain, /^none$/],
    [{ secret, tls: 'optional' }, withSecret, /^none$/],
    [withSecret, { ...plain, secret: secretFile('other', 'b'.repeat(32)) }, /^secret: .*different/],
    [withSecret, plain, /^secret: it does not prove/],
    [plain, withSecret, /^handshake: .*requires a cluster secret/],
    [withSecret, { secret }, /^handshake: .*requires a TLS certificate$/],
    [mutual, plain, /^handshake: .*has no TLS certificate/],
    [mutual, misnamed, /^certificate: .*for another address/],
    [misnamed, mutual, /^handshake: .*rejects the caller's certificate/],
    [mutual, { ...mutual, issued: foreign.issue('n2') }, /^certificate: .*trusted authority/],
  ];
  for (const [caller, kind, expected] of cases) {
    const peer = (await TestEndpoint.open(kind)).endpoint.address;
    const own = '127.0.0.1:1' as Address;
    const fault = await probePeer({ peer, own, security: await secured(caller) });
    match(fault === undefined ? 'none' : `${fault.cause}: ${fault.why}`, expected);
  }
});

test('a probe fails if another node or another service has the address', async () => {
  const security = await secured({ tls: 'off' });
  const { address: own } = (await TestEndpoint.open('plain')).endpoint;
  const alias = own.replace('127.0.0.1', 'localhost') as Address;
  match((await probePeer({ peer: alias, own, security }))?.why ?? '', /^another node/);
  const service = createServer((socket) => socket.resume().end('-ERR unknown command\r\n'));
  await once(service.listen(0, '127.0.0.1'), 'listening');
  const peer = `127.0.0.1:${(service.address() as { port: number }).port}` as Address;
  equal((await probePeer({ peer, own, security }))?.cause, 'address');
  await once(service.close(), 'close');
  equal((await probePeer({ peer, own, security }))?.cause, 'closed-port');
});

test('a replayed handshake is rejected', async () => {
  const [ours, friend] = [
    await TestEndpoint.open({ secret, tls: 'off' }),
    await TestEndpoint.open({ secret, tls: 'off' }),
  ];
  const overheard: Buffer[] = [];
  const relay = createServer((outside) => {
    const inside = connect(splitAddress(ours.endpoint.address));
    outside
      .on('data', (chunk) => overheard.push(Buffer.from(chunk)))
      .pipe(inside)
      .pipe(outside);
    for (const each of [inside, outside]) each.on('error', () => outside.destroy());
  });
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  closers.push(() => relay.close());
  const { port } = relay.address() as { readonly port: number };
  friend.endpoint.send(`127.0.0.1:${port}` as Address, Buffer.from('hello'));
  await eventually(clock, () => ours.heard.frames.length === 1);
  ok(!Buffer.concat(overheard).includes(OURS));
  const thief = connect(splitAddress(ours.endpoint.address)).resume();
  for (const chunk of overheard) thief.write(chunk);
  await once(
    thief.on('error', () => undefined),
    'close',
  );
  equal(ours.heard.frames.length, 1);
  equal(ours.logged('connection-refused')?.why, 'it has a different cluster secret');
});

test('a man in the middle fails between nodes that use TLS and share a secret', async () => {
  const [ours, friend] = [await TestEndpoint.open({ secret }), await TestEndpoint.open({ secret })];
  const middle = await secured({ secret: secretFile('third', 'c'.repeat(32)) });
  const relay = createServer((outside) => {
    const inside = tlsConnect({
      ...splitAddress(ours.endpoint.address),
      rejectUnauthorized: false,
    });
    outside.pipe(inside).pipe(outside);
    for (const each of [inside, outside]) each.on('error', () => outside.destroy());
  });
  middle.guard(relay);
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  closers.push(() => relay.close());
  const { port } = relay.address() as { readonly port: number };
  friend.endpoint.send(`127.0.0.1:${port}` as Address, Buffer.from('hello'));
  await eventually(clock, () => friend.heard.lost.length > 0);
  deepEqual(ours.heard.frames, []);
  equal(ours.logged('connection-refused')?.why, 'it has a different cluster secret');
});

test('a foreign, misnamed or missing certificate is refused with the reason', async () => {
  const strict = { ca: authority.ca };
  const ours = await TestEndpoint.open(strict);
  const foreign = new TestAuthority();
  closers.push(() => foreign.remove());
  const cases: readonly (readonly [Kind, RegExp])[] = [
    [{ ...strict, issued: foreign.issue('n2') }, /not signed by a trusted authority/],
    [
      { ...strict, issued: authority.issue('n2', { hosts: 'DNS:n2.test' }) },
      /IP: 127.0.0.1 is not/,
    ],
  ];
  for (const [kind, why] of cases) {
    const from = await TestEndpoint.open(kind);
    match(await refusal(from, ours), why);
    equal(ours.logged('connection-refused')?.sender, from.endpoint.address);
    ours.lines.length = 0;
    ours.heard.lost.length = 0;
    // In the other direction, the connecting node verifies the certificate first.
    match(await refusal(ours, from), /trusted authority|altnames|is not in/);
    ours.lines.length = 0;
  }
  match(await refusal(await TestEndpoint.open('plain'), ours), /does not speak TLS/);
  const bare = tlsConnect({ ...splitAddress(ours.endpoint.address), rejectUnauthorized: false });
  bare.on('error', () => undefined).write(preambleOf('127.0.0.1:1' as Address));
  bare.write(frameOf(Buffer.from('hello')));
  // The node may reset the connection, and once() would reject on that error.
  await new Promise((resolve) => bare.resume().on('close', resolve));
  match(String(ours.lines.at(-1)?.why), /it has no certificate/);
  deepEqual(ours.heard.frames, []);
});

test('TLS can be enabled node by node: each stage connects to the previous stage', async () => {
  const steps: readonly (Kind | 'plain')[] = [
    'plain',
    { secret, tls: 'optional', isOpen: true },
    { secret, tls: 'required' },
  ];
  const ends = await Promise.all(steps.map((kind) => TestEndpoint.open(kind)));
  const [plain, between, strict] = ends as [TestEndpoint, TestEndpoint, TestEndpoint];
  const [plainToo, betweenToo] = [
    await TestEndpoint.open('plain'),
    await TestEndpoint.open(steps[1] as Kind),
  ];
  for (const [a, b] of [
    [plain, plainToo],
    [plain, between],
    [between, betweenToo],
    [between, strict],
  ]) {
    await assertDelivery(a as TestEndpoint, b as TestEndpoint);
    await assertDelivery(b as TestEndpoint, a as TestEndpoint);
  }
  const tlsOf = (from: TestEndpoint, to: TestEndpoint) => {
    return from.lines.find(
      ({ peer, event }) => peer === to.endpoint.address && event === 'peer-connected',
    )?.tls;
  };
  deepEqual([tlsOf(between, plain), tlsOf(between, betweenToo)], [undefined, 'TLSv1.3']);
  ok((await refusal(plain, strict)).length > 0);
});

test('a node that closes during a handshake does not dial again without TLS', async () => {
  const callers: (number | undefined)[] = [];
  const frozen = createServer((socket) => {
    callers.push(socket.remotePort);
    socket.on('error', () => undefined);
  });
  await once(frozen.listen(0, '127.0.0.1'), 'listening');
  closers.push(() => frozen.close());
  const { port } = frozen.address() as { readonly port: number };
  const { endpoint } = await TestEndpoint.open({ tls: 'optional' });
  endpoint.send(`127.0.0.1:${port}` as Address, Buffer.from('hello'));
  await eventually(clock, () => callers.length === 1);
  await endpoint.close();
  // A second connection from the node would arrive before the last of these probe connections.
  for (let count = 0; count < 3; count++) {
    const socket = connect(port, '127.0.0.1');
    closers.push(() => socket.destroy());
    await once(socket, 'connect');
    await eventually(clock, () => callers.includes(socket.localPort));
  }
  equal(callers.length, 4);
});

test('changed files are reloaded without a restart; invalid files are ignored', async () => {
  const [cert, key] = [join(authority.folder, 'live.pem'), join(authority.folder, 'live.key')];
  const install = (from: Issued) => {
    copyFileSync(from.cert, cert);
    copyFileSync(from.key, key);
  };
  install(node);
  const security = await secured({ issued: { cert, key }, secret });
  const server = createServer((socket) => socket.pipe(socket));
  security.guardClients(server, { plainRefusal: 'TLS, please' });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  closers.push(() => server.close());
  const { port } = server.address() as { readonly port: number };
  const dial = async () => {
    const socket = tlsConnect({ port, host: '127.0.0.1', rejectUnauthorized: false });
    await once(socket, 'secureConnect');
    closers.push(() => socket.destroy());
    return socket;
  };
  const first = await dial();
  deepEqual(security.warnings(), []);
  aheadMs = 360 * DAY_MS;
  match(security.warnings()[0] ?? '', /its certificate expires on .*: renew it/);
  aheadMs = 0;
  const endsMs = security.certificateEndsMs;
  install(authority.issue('renewed', { days: 2 }));
  await eventually(clock, () => security.certificateEndsMs !== endsMs);
  equal((await dial()).getPeerCertificate().subject.CN, 'renewed');
  writeFileSync(cert, 'rubbish');
  await eventually(clock, () => security.warnings().length === 1);
  match(
    security.warnings()[0] ?? '',
    /still uses the previous files, because .*has no certificate/,
  );
  equal((await dial()).getPeerCertificate().subject.CN, 'renewed');
  first.write('still here');
  equal(String((await once(first, 'data'))[0]), 'still here');
});

test('secret rotation works online: the first secret is sent, all are accepted', async () => {
  const next = 'd'.repeat(32);
  const old = await TestEndpoint.open({ secret, tls: 'off' });
  const both = await TestEndpoint.open({ secret: secretFile('both', OURS, next), tls: 'off' });
  const turned = await TestEndpoint.open({ secret: secretFile('turned', next, OURS), tls: 'off' });
  const last = await TestEndpoint.open({ secret: secretFile('last', next), tls: 'off' });
  for (const [a, b] of [
    [old, both],
    [both, turned],
    [turned, last],
  ] as const) {
    await assertDelivery(a, b);
    await assertDelivery(b, a);
  }
});

test('a secret that is too short is rejected', async () => {
  for (const short of ['', 'letmein']) {
    await rejects(secured({ secret: secretFile('short', short) }), { code: 'BAD_OPTION' });
  }
});

test('an intermediate authority is trusted without its root, and trusts no sibling', async () => {
  const [ours, sibling] = ['ours', 'sibling'].map((name) => {
    return authority.issue(name, { isAuthority: true });
  }) as [Issued, Issued];
  const kind = { issued: authority.issue('n1', {}, ours), ca: ours.cert };
  const [a, b] = [await TestEndpoint.open(kind), await TestEndpoint.open(kind)];
  await assertDelivery(a, b);
  const other = await TestEndpoint.open({ ...kind, issued: authority.issue('n1', {}, sibling) });
  match(await refusal(other, b), /not signed by a trusted authority/);
});

test('a certificate without clientAuth works with a secret, and is otherwise refused', async () => {
  const issued = authority.issue('n1', { usages: 'serverAuth' });
  const open = async (flags: Readonly<Record<string, string>>) => {
    const files = { tlsCert: issued.cert, tlsKey: issued.key, tlsCa: authority.ca };
    const { security } = await readNodeConfig({ ...files, ...flags }, {});
    (await openSecurity(security, { clock, log: silentLog })).close();
  };
  const cluster = { cluster: 'n1=127.0.0.1:7001,n2=127.0.0.1:7002', nodeId: 'n1' };
  await rejects(open(cluster), { message: /CN=n1 lacks the extended key usage clientAuth$/ });
  await open({});
  await open({ ...cluster, clusterSecretFile: secret });
  const kind = { issued, ca: authority.ca, secret };
  await assertDelivery(await TestEndpoint.open(kind), await TestEndpoint.open(kind));
});
