//go:build race

package raftlog

func init() { Sparse = 5 }
