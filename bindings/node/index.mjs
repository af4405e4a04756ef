import libring from './index.js';

export const { Election, HandlerError, Lease, Lock, Partition, RingError, RingNode } = libring;
export const { Claim, Log, Proc, Semaphore, Topic, Transaction, open, version } = libring;
export const { Record, Transport, checkBackup, listBackup, recover, restore } = libring;
export const { Mirror, PermanentError, Postpone, Queue, Retry, openOnce } = libring;
export default libring;
