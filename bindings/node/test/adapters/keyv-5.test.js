// @ts-check
'use strict';
// Runs the tests of the store with Keyv 5.

process.env.RING_KEYV = 'keyv-5';
require('./keyv.test.js');
