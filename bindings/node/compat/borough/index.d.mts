import Borough from './index.js';

export type * from './types.js';
export default Borough;
