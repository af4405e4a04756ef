/// <reference types="node" />

/**
 * Makes a program a member or a client of a cluster. {@link open} returns a {@link RingNode}, from
 * which a program gets each {@link Partition}, {@link Queue}, {@link Topic} and {@link Lock}.
 * Times are in milliseconds. A call that fails rejects with a {@link RingError}.
 *
 * @module libring
 */

export * from './backups.js';
export * from './errors.js';
export * from './limits.js';
export * from './members.js';
export * from './mirrors.js';
export * from './node.js';
export * from './options.js';
export * from './partitions.js';
export * from './queues.js';
export * from './requests.js';
export * from './semaphores.js';
export * from './topics.js';
export * from './transactions.js';
export * from './transport.js';
export * from './values.js';
