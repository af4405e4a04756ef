'use strict';
// A pipeline of two stages over three topics: lines, words, and words in upper case.

const { open } = require('libring');

async function main() {
  const node = await open({ memory: true });

  // The output of a stage commits atomically with the ack of its input, so it appears once.
  await node.processor('split', { from: 'lines', to: 'words' }, ({ logs }) =>
    logs.flatMap((line) => line.text().split(' ')),
  );
  await node.processor('shout', { from: 'words', to: 'loud' }, ({ logs }) =>
    logs.map((word) => word.text().toUpperCase()),
  );

  await node.topic('lines').commitAll(['hello world', 'hello again']);
  for (const stage of ['split', 'shout']) await node.waitForProcs(stage);
  const records = await node.topic('loud').range().toArray();
  console.log(records.map((record) => record.text()).join(' '));
  await node.close();
}

main();
