/// <reference types="node" />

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
