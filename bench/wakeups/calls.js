// @ts-check
'use strict';
// The Node.js program of run.py, which describes it: calls.js PACKAGE ROLE PLACE CALLERS
// The role `member` is named after its directory, and also takes NAME=ADDRESS of each member.

const path = require('node:path');
const { createInterface } = require('node:readline');

/** @typedef {import('../../bindings/node').RingNode} RingNode */

const [PACKAGE, ROLE, PLACE, CALLERS, ...MEMBERS] = process.argv.slice(2);
const KEYS = 1000;
const VALUE = Buffer.alloc(256, 'x');
const BODY = Buffer.alloc(64, 'x');

/** @type {typeof import('../../bindings/node')} */
const { open } = require(PACKAGE);

/** @returns {import('../../bindings/node').OpenOptions} */
function optionsOfRole() {
  if (ROLE.startsWith('client')) return { client: true, join: PLACE };
  if (ROLE === 'responder') return { memory: true, listen: PLACE };
  if (ROLE !== 'member') return { data: PLACE, shared: true };
  const members = Object.fromEntries(MEMBERS.map((member) => member.split('=')));
  return { data: PLACE, name: path.basename(PLACE), members };
}

/** @param {RingNode} node @returns {(number: number) => Promise<unknown>} */
function callOfRole(node) {
  const partition = node.partition('bench');
  if (ROLE.endsWith('request')) return () => node.request('key', 'echo', BODY);
  if (ROLE.endsWith('miss')) return (n) => partition.get(`absent${n}`);
  return (n) => partition.put(`k${n % KEYS}`, VALUE);
}

async function main() {
  const node = await open({ ...optionsOfRole(), secret: process.env.RING_SECRET || undefined });
  if (ROLE === 'responder') node.handle('echo', (request) => request.body);
  const call = callOfRole(node);
  console.log('ready');
  let next = 0;
  for await (const count of createInterface({ input: process.stdin })) {
    const [began, end] = [performance.now(), next + Number(count)];
    const caller = async () => {
      while (next < end) await call(next++);
    };
    await Promise.all(Array.from({ length: Number(CALLERS) }, caller));
    console.log((performance.now() - began) / 1000);
  }
  process.exit();
}

main();
