'use strict';

const addon = require('./lib/addon.js');
const { checkBackup, listBackup, recover, restore } = require('./lib/backup.js');
const { Claim } = require('./lib/claim.js');
const { HandlerError, RingError } = require('./lib/error.js');
const { RingNode, open } = require('./lib/node.js');
const { Lease } = require('./lib/lease.js');
const { Log } = require('./lib/log.js');
const { Mirror } = require('./lib/mirror.js');
const { openOnce } = require('./lib/once.js');
const { Partition } = require('./lib/partition.js');
const { Proc } = require('./lib/proc.js');
const { Queue, QueueKey } = require('./lib/queue/queue.js');
const { Election, Lock, Semaphore } = require('./lib/semaphore.js');
const { refuseSurplus } = require('./lib/surplus.js');
const { PermanentError, Postpone, Retry } = require('./lib/thrown.js');
const { Topic } = require('./lib/topic.js');
const { Transaction } = require('./lib/transaction.js');
const { Transport } = require('./lib/transport.js');

const HANDLES = [Claim, Election, Partition, Proc, Queue, QueueKey, Semaphore, Topic, Transaction];
const BASE_CLASSES = [Lock, RingNode].map(Object.getPrototypeOf);
for (const type of [RingNode, Mirror, ...HANDLES, ...BASE_CLASSES]) refuseSurplus(type);

module.exports = {
  Claim,
  Election,
  HandlerError,
  Lease,
  Lock,
  Log,
  Mirror,
  Partition,
  PermanentError,
  Postpone,
  Proc,
  Queue,
  Record: Log,
  Retry,
  RingError,
  RingNode,
  Semaphore,
  Topic,
  Transaction,
  Transport,
  checkBackup,
  listBackup,
  open,
  openOnce,
  recover,
  restore,
  version: addon.version,
};
