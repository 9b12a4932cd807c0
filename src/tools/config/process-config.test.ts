import { deepEqual, equal, notEqual, ok, rejects } from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { defaultMemoryFor, readNodeConfig } from './node-config.ts';
import { listWantedProcesses, parseProcessDirectory, processConfigs } from './process-config.ts';
import { divideMemory, parseProcessCount } from './process-count.ts';

const MIB = 1024 * 1024;

async function configure(flags: Record<string, string>, numbers?: readonly number[]) {
  const machine = await readNodeConfig({ data: 'data', ...flags }, {});
  return processConfigs(machine, numbers ?? listWantedProcesses(machine));
}

test('each process gets its own name, ports and directory, and a share of the memory', async () => {
  const configs = await configure({ processes: '2', memory: '64mb', moveRate: '8mb' });
  deepEqual(
    configs.map(({ member, clientBind, httpBind, peerBind, dataDirectory }) => {
      return [member.name, clientBind, httpBind, peerBind, dataDirectory];
    }),
    [
      ['n1', '127.0.0.1:7011', '127.0.0.1:8001', '127.0.0.1:9001', 'data'],
      ['n1~2', '127.0.0.1:7021', '127.0.0.1:8021', '127.0.0.1:9021', join('data', 'process-2')],
    ],
  );
  notEqual(configs[0]?.member.id, configs[1]?.member.id);
  for (const { moveBytesPerSecond, storage } of configs) {
    deepEqual([storage.memoryBytes, moveBytesPerSecond], [32 * MIB, 4 * MIB]);
  }
});

test('advertised ports and bind ports are shifted separately', async () => {
  const cluster = 'n1=a.example:6379,n2=b.example:6379';
  const flags = { processes: '2', nodeId: 'n1', cluster, listen: '127.0.0.1:7001' };
  const binds = { http: '127.0.0.1:8001', peer: '127.0.0.1:9001' };
  const [, second] = await configure({ ...flags, ...binds });
  deepEqual(
    [second?.member.clientAddress, second?.clientBind],
    ['a.example:6399', '127.0.0.1:7021'],
  );
});

test('a single process that stays takes the address of the machine', async () => {
  const [first, surplus] = await configure({ memory: '64mb' }, [1, 3]);
  deepEqual([first?.clientBind, first?.storage.memoryBytes], ['127.0.0.1:7001', 32 * MIB]);
  deepEqual([surplus?.member.name, surplus?.clientBind], ['n1~3', '127.0.0.1:7031']);
});

test('settings that do not suit several processes are rejected with the reason', async () => {
  const cases: readonly (readonly [Record<string, string>, RegExp])[] = [
    ...['0', '-1', '1.5', '65', '2e0', 'all'].map((processes) => {
      return [{ processes }, /^--processes is ".*", not a number from 1 to 64$/] as const;
    }),
    [{ memory: '10mb' }, /"10mb", too little for 2 processes/],
    [{ memory: 'lots' }, /^--memory is "lots", not a size$/],
    [{ nodeId: 'n'.repeat(63) }, /has more than 64 characters/],
    [{ nodeId: 'n1~2' }, /cannot be the name of a node/],
    [{ listen: '127.0.0.1:63520' }, /process 2 would need port 65540/],
    [{ metricsListen: '127.0.0.1:8021' }, /both "metrics-listen" and n1~2 would need .*:8021/],
    [{ nodeId: 'n1', cluster: 'n1=127.0.0.1:7001,n2=127.0.0.1:7011' }, /both n2 and n1 would/],
    [{ tlsCert: 'node.pem' }, /TLS between nodes needs a way to authenticate them/],
  ];
  for (const [flags, message] of cases) {
    await rejects(configure({ processes: '2', ...flags }), { code: 'BAD_OPTION', message });
  }
});

test('auto runs a process for each core, as far as the memory allows', () => {
  const auto = (cores: number, availableMib: number, memoryMib?: number) => {
    const memory = {
      availableBytes: availableMib * MIB,
      memoryBytes: memoryMib && memoryMib * MIB,
    };
    return parseProcessCount({ value: 'auto', from: 'the test' }, { cores, ...memory });
  };
  deepEqual([auto(8, 65_536), auto(256, 1_048_576), auto(8, 2_048), auto(8, 256)], [8, 64, 4, 1]);
  deepEqual([auto(8, 2_048, 1_024), auto(8, 65_536, 256), auto(8, 1_024, 2_048)], [3, 2, 1]);
  // Each process takes 300 MiB beyond its data, and the supervisor 80 MiB.
  equal(auto(8, 2_048, 800), 3);
  for (let limitMib = 1_000; limitMib < 5_000; limitMib += 37) {
    const processes = auto(8, limitMib);
    const dataMib = defaultMemoryFor(divideMemory(limitMib * MIB, { processes })) / MIB;
    ok(processes * (dataMib + 300) + 80 <= limitMib, `${limitMib} MiB`);
  }
});

test('only the exact name of a subdirectory counts as a process', () => {
  equal(parseProcessDirectory('process-12'), 12);
  for (const name of ['process-1', 'process-02', 'process-2.removed', 'process-', 'archive-2']) {
    equal(parseProcessDirectory(name), undefined, name);
  }
});
