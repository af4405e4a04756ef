// Uses the package from an ES module.
import { open, openOnce, RingError } from '../../index.mjs';

const node = await open({ memory: true });
(await openOnce({ shared: true })).isHost satisfies boolean;
try {
  await node.partition('users').get('ada');
} catch (error) {
  if (error instanceof RingError) console.log(error.resume, error.first);
} finally {
  await node.close();
}
