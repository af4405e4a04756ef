// @ts-check
'use strict';
// The calls of conform.js for backups and the replica count.

const { checkBackup, listBackup, recover, restore } = require('../index.js');

/** @typedef {import('../index.js').RingNode} RingNode */
/** @typedef {import('./conform.js').Args} Args */

/** @param {import('../index.js').BackupSummary} summary */
const checksum = (summary) => [['checksum', summary.checksum]];
/** @param {Args} args */
const first = (args) => ({ data: args.text('data'), name: args.text('name') });

/** @type {{ [call: string]: [string, (host: { node: RingNode }, args: Args) => any] }} */
const BACKUP_CALLS = {
  backup: ['node.backup', ({ node }, args) => node.backup(args.text('file')).then(checksum)],
  check_backup: ['checkBackup', (_, args) => checkBackup(args.text('file')).then(checksum)],
  list_backup: [
    'listBackup',
    async (_, args) => checksum((await listBackup(args.text('file'))).summary),
  ],
  restore: ['restore', (_, args) => restore(args.text('file'), first(args)).then(checksum)],
  restore_partition: [
    'partition.restore',
    async ({ node }, args) => {
      const how = { source: args.text('source'), replace: args.has('replace') };
      return [['keys', await node.partition(args.text('in')).restore(args.text('file'), how)]];
    },
  ],
  restore_merging: [
    'partition.restoreMerging',
    async ({ node }, args) => {
      const partition = node.partition(args.text('in'));
      const how = { source: args.optional('source')?.toString() };
      const { written, kept, skipped } = await partition.restoreMerging(args.text('file'), how);
      return Object.entries({ written, kept, skipped });
    },
  ],
  recover: [
    'recover',
    async (_, args) => {
      const { shards } = await recover([args.text('dir')], first(args));
      return shards.map(({ missing }) => ['missing', missing]);
    },
  ],
  replication: ['node.replication', async ({ node }) => [['replicas', await node.replication()]]],
  set_replication: [
    'node.setReplication',
    ({ node }, args) => node.setReplication(Number(args.text('replicas'))),
  ],
  finalize_upgrade: [
    'node.finalizeUpgrade',
    ({ node }, args) => node.finalizeUpgrade(Number(args.text('format'))),
  ],
  wait_until_ready: [
    'node.waitUntilReady',
    ({ node }, args) => node.waitUntilReady({ timeout: args.number('wait_ms') }),
  ],
  verdict: [
    'node.verdict',
    async ({ node }, args) => {
      const { level, problems } = await node.verdict({ timeout: args.number('wait_ms') });
      return [
        ['level', level],
        ['problems', problems.length],
      ];
    },
  ],
};

exports.BACKUP_CALLS = BACKUP_CALLS;
