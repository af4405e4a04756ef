// @ts-check
'use strict';
// The guarantees of libring/upring and libring/borough. The tests mostly wait for failures to be
// detected, so they share a file and run side by side.

const { describe, test } = require('node:test');
const { LINUX } = require('../nodes.js');
const { writesStayInMemory, writesStayOnDisk } = require('./borough-faults.js');
const { requestsEnd } = require('./upring-faults.js');

describe('with kills, pauses, cuts and restarts', { ...LINUX, concurrency: 3 }, () => {
  test('upring answers or fails every request, exactly once', requestsEnd);
  test('borough loses no acknowledged write in memory', writesStayInMemory);
  test('borough loses no acknowledged write on disk, even if all nodes die', writesStayOnDisk);
});
