package raftlog

// Sparse divides the number of cases in tests that are exhaustive or random. TestMain sets it for
// the tier. It is odd, so that each bit of a byte has its turn.
var Sparse = 1
