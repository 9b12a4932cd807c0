// Test helper for large values: writes value files next to tables on the disk of a simulated
// machine.

import { equal } from 'node:assert/strict';
import { valuesName } from '../../../src/parts/storage/values/value-file.ts';
import type { ValuePointer } from '../../../src/parts/storage/values/value-pointer.ts';
import { ValueWriter } from '../../../src/parts/storage/values/value-writer.ts';
import { TestTables } from './test-table.ts';

export class TestValues extends TestTables {
  async writeValues(number: number, values: readonly Buffer[]): Promise<ValuePointer[]> {
    const file = await this.disk.create(valuesName(number));
    const writer = new ValueWriter(file, number);
    const pointers: ValuePointer[] = [];
    for (const value of values) {
      pointers.push(writer.add(value));
      await writer.maybeWrite();
    }
    equal(await writer.finish(), file.size());
    await file.close();
    await this.disk.syncDirectory();
    return pointers;
  }

  valueBytesOf(number: number): Buffer {
    const bytes = this.machine.directory.bytesOf(valuesName(number));
    if (bytes === undefined) throw new Error(`there is no value file ${number}`);
    return bytes;
  }
}
