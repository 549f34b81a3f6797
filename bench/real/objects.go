package main

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
)

const (
	prefix   = "/registry/pods/"
	replicas = 10
)

func key(i int) string { return fmt.Sprintf("%steam-%03d/app-%05d-%05x", prefix, i%200, i/replicas, i) }

// objects makes values like those of pods. Replicas share most of their text, which compresses to about a third, and an update
// changes a few dozen bytes. Encrypted values share nothing.
type objects struct {
	count, size int
	encrypted   bool
	templates   [][]byte
}

func newObjects(count, size int, encrypted bool) *objects {
	o, random := &objects{count: count, size: size, encrypted: encrypted}, rand.New(rand.NewPCG(1, 1))
	words := make([]string, 400)
	for i := range words {
		words[i] = strconv.FormatUint(random.Uint64()>>random.IntN(30), 36)
	}
	for range 500 {
		var text []byte
		for len(text) < size {
			text = fmt.Appendf(text, `"f:%s":{"%s":{}},`, words[random.IntN(40)], words[random.IntN(len(words))])
		}
		o.templates = append(o.templates, text[:size])
	}
	return o
}

// value returns the version of object i that follows a revision.
func (o *objects) value(i int, revision int64) []byte {
	value := slices.Clone(o.templates[i/replicas%len(o.templates)])
	if o.encrypted {
		var seed [32]byte
		binary.BigEndian.PutUint64(seed[:], uint64(revision)<<32^uint64(i))
		_, _ = rand.NewChaCha8(seed).Read(value)
		copy(value, "k8s:enc:aescbc:v1:key1:")
		return value
	}
	copy(value, fmt.Sprintf("k8s %s %x", key(i), uint64(i)*0x9e3779b97f4a7c15))
	copy(value[len(value)*9/10:], fmt.Sprintf("%d %x", revision, uint64(revision)*0xbf58476d1ce4e5b9))
	return value
}
