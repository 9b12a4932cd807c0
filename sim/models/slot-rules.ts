// The rules of slot migration, each of which can be disabled in the model of slot-moves.ts.
// slot-moves.long.test.ts shows the violation that occurs without each rule.

export const RULES = {
  switching: 'reads move to the next list before writes leave the old one',
  'cancel in steps': 'a cancelled migration is reversed step by step, by swapping the lists',
  taken: 'a slot advances a stage only after all its replicas have adopted the previous stage',
  'requests over':
    'a node reports an epoch as adopted only after its requests from earlier epochs have ' +
    'finished',
  'both lists': 'during a migration, writes also need W acknowledgements from the next list',
  'handed over':
    'reads move to the next list only after every owner has handed the slot over to every ' +
    'node in it',
  'owners too': 'a handover is also required for nodes that are in both lists',
  'late comparisons':
    'a comparison counts only if it began after all replicas had adopted ' + 'the epoch',
  'anew without lost': 'when a member is lost, earlier comparisons do not count',
  watermark: 'a node that receives a slot also adopts its purge watermark',
  'lost unheard': 'a node ignores the members that its current epoch declares lost',
  'away outvoted':
    'a cancellation goes on without a member only if that neither forms nor prevents a quorum',
  'mark renewed': 'each step without a member refuses its requests from earlier epochs',
  'copies refused': 'a non-replica rejects copies, unless they come from a newer epoch',
  'level drop': 'before dropping a slot, a node sends its unreplicated writes to a new replica',
  'another actor': 'a node that drops a slot continues as a new actor',
  'purge at rest': 'a purge is aborted when the slot migrates',
} as const;

export type Rule = keyof typeof RULES;
