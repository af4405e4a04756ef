import upring, { type Options, type Peer } from '../../compat/upring/index.mjs';

const options: Options = { name: 'ring' };
export const peers: Peer[] = (await upring(options).ready()).peers(true);
