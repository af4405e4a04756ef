// For projects without `await using`: the types must not require the newest TypeScript libraries.
import { open } from '../../index.js';

async function main(): Promise<string> {
  const node = await open({ memory: true });
  const answer = await node.lock('door').run(async (lease) => (lease.isHeld ? 'held' : 'lost'));
  await node.close();
  return answer;
}

export { main };
