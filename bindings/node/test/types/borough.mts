import Borough, { type Options, type Partition } from '../../compat/borough/index.mjs';

const options: Options = { cluster: { name: 'shop' } };
export const partition: Partition = new Borough(options).partition('p');
