import UpRing from './index.js';

export type * from './types.js';
export default UpRing;
