// Runs one job on a shared member, with the installed package.
import { open } from 'libring';

const node = await open({ data: 'ring-data', shared: true });
const mails = node.queue('mails');
const worker = await mails.work((job) => console.log(`mail to ${job.data.to}`));
await mails.add({ to: 'ada' });
await mails.waitUntilDone();
await worker.stop();
await node.close();
