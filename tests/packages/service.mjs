// Counts its starts on a shared member in the given directory, and runs until stdin ends.
import { text } from 'node:stream/consumers';
import { open } from 'libring';

const node = await open({ data: process.argv[2], shared: true });
console.log(`start ${await node.partition('service').increment('starts', 1)}`);
await text(process.stdin);
await node.close();
