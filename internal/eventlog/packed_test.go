package eventlog

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"reflect"
	"testing"
)

func batchWith(value []byte) *Batch {
	return &Batch{ID: NewBatchID(), Base: 6, Records: []Record{
		{Seq: 9, Position: 7, Kind: KindPut, Revision: Revision{Main: 5}, Key: []byte("k"), Value: value, CreateRevision: 5, Version: 1},
	}}
}

func TestPackBatch(t *testing.T) {
	text, random := bytes.Repeat([]byte(`"f:name":{},`), 1000), make([]byte, 12000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	for name, c := range map[string]struct {
		value   []byte
		smaller bool
	}{"text": {text, true}, "small": {text[:3000], false}, "encrypted": {random, false}} {
		batch := batchWith(c.value)
		encoded := AppendBatch(nil, batch)
		packed := PackBatch(encoded)
		if c.smaller && len(packed) > len(encoded)/10 || !c.smaller && !bytes.Equal(packed, encoded) {
			t.Errorf("%s: %d bytes of %d", name, len(packed), len(encoded))
		}
		if n := UnpackedLen(packed); n != len(encoded) {
			t.Errorf("%s: UnpackedLen is %d, want %d", name, n, len(encoded))
		}
		if got, err := DecodeBatch(packed); !reflect.DeepEqual(got, batch) {
			t.Errorf("%s: it decodes to another batch: %v", name, err)
		}
	}
}

func TestDamagedPackedBatch(t *testing.T) {
	packed := PackBatch(AppendBatch(nil, batchWith(make([]byte, 12000))))
	for at := 1; at < len(packed); at++ {
		damaged := bytes.Clone(packed)
		damaged[at] ^= 0x10
		for _, data := range [][]byte{damaged, packed[:at]} {
			if _, err := DecodeBatch(data); !errors.Is(err, ErrCorrupt) {
				t.Errorf("byte %d of %d: %v", at, len(data), err)
			}
		}
	}
}
