// How far the heap may grow until V8 looks for garbage among old objects. The heap of a node is
// small, because its data is outside of it. V8 would leave it less room than young objects and
// their buffers take, and so mark it again and again: ten times a second under many reads, for a
// quarter of the processor time.
//
// Its flags for a later start of marking are no remedy. They leave buffers out of account, so the
// room runs out before marking has begun, and all requests wait for the whole of it: 80 ms.

import { setFlagsFromString } from 'node:v8';

/** Of what a collection has left; the most that V8 grants by itself. */
const ROOM_PERCENT = 300;

/** To be called once in a process, before its heap grows. */
export function giveHeapRoom(): void {
  setFlagsFromString(`--heap-growing-percent=${ROOM_PERCENT}`);
}
