'use strict';

const addon = require('./lib/addon.js');
const { HandlerError, RingError } = require('./lib/error.js');
const { RingNode, open } = require('./lib/node.js');
const { Lease } = require('./lib/lease.js');
const { Partition } = require('./lib/partition.js');
const { Election, Lock, Semaphore } = require('./lib/semaphore.js');
const { Transaction } = require('./lib/transaction.js');

module.exports = {
  Election,
  HandlerError,
  Lease,
  Lock,
  Partition,
  RingError,
  RingNode,
  Semaphore,
  Transaction,
  open,
  version: addon.version,
};
