package object

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"reflect"
	"sync"

	"github.com/fxamacker/cbor/v2"
	"go.yaml.in/yaml/v2"
)

var (
	compressedMagic = []byte("\x00k8s")
	cborMagic       = []byte("\xd9\xd9\xf7") // the tag of self-described CBOR
)

// maxDecompressed bounds the memory for one value. kube-apiserver's own limit is about 1.4 MiB.
const maxDecompressed = 16 << 20

// decompress removes the frame of Kubernetes' storage compression: the magic, the method, a
// CRC32C of all other bytes, and the payload.
func decompress(value []byte) ([]byte, error) {
	const methodAt, checksumAt, payloadAt = 4, 5, 9
	const stored, deflated = 0, 1
	if len(value) < payloadAt {
		return nil, io.ErrUnexpectedEOF
	}
	payload, castagnoli := value[payloadAt:], crc32.MakeTable(crc32.Castagnoli)
	if crc32.Update(crc32.Checksum(value[:checksumAt], castagnoli), castagnoli, payload) != binary.LittleEndian.Uint32(value[checksumAt:]) {
		return nil, errors.New("wrong checksum")
	}
	switch method := value[methodAt]; method {
	case stored:
		return payload, nil
	case deflated:
		return inflate(payload)
	default:
		return nil, fmt.Errorf("method %d: %w", method, ErrUnsupported)
	}
}

// inflate reads the plain length, followed by a raw DEFLATE stream.
func inflate(payload []byte) ([]byte, error) {
	size, n := binary.Uvarint(payload)
	if n <= 0 {
		return nil, errors.New("invalid length")
	}
	if size > maxDecompressed {
		return nil, fmt.Errorf("%d bytes: %w", size, ErrUnsupported)
	}
	stream := bytes.NewReader(payload[n:])
	plain, err := io.ReadAll(io.LimitReader(flate.NewReader(stream), int64(size)+1))
	if err == nil && (uint64(len(plain)) != size || stream.Len() > 0) {
		err = errors.New("wrong length")
	}
	return plain, err
}

// cborMode decodes into JSON's values. Kubernetes writes strings as byte strings, and tags
// real bytes for base64.
var cborMode = sync.OnceValues(func() (cbor.DecMode, error) {
	return cbor.DecOptions{
		DupMapKey: cbor.DupMapKeyEnforcedAPF, MaxNestedLevels: 10_000, MaxArrayElements: maxDecompressed, MaxMapPairs: maxDecompressed,
		IntDec: cbor.IntDecConvertSignedOrFail, BignumTag: cbor.BignumTagForbidden, NaN: cbor.NaNDecodeForbidden, Inf: cbor.InfDecodeForbidden,
		DefaultMapType: reflect.TypeFor[map[string]any](), DefaultByteStringType: reflect.TypeFor[string](),
		ByteStringToString:   cbor.ByteStringToStringAllowedWithExpectedLaterEncoding,
		UnrecognizedTagToAny: cbor.UnrecognizedTagContentToAny, TimeTagToAny: cbor.TimeTagToRFC3339Nano,
	}.DecMode()
})

func decodeCBOR(value []byte) (Object, error) {
	mode, err := cborMode()
	if err != nil {
		return Object{}, err
	}
	var parsed any
	if err := mode.Unmarshal(value, &parsed); err != nil {
		return Object{}, fmt.Errorf("CBOR: %w", err)
	}
	return viaJSON("CBOR", parsed)
}

// decodeYAML reads what --storage-media-type=application/yaml stores. Nearly any text is YAML,
// so only text that names an apiVersion is tried.
func decodeYAML(value []byte) (Object, error) {
	var parsed any
	if !bytes.Contains(value, []byte("apiVersion")) || yaml.Unmarshal(value, &parsed) != nil {
		return Object{}, ErrNotObject
	}
	return viaJSON("YAML", withStringKeys(parsed))
}

func withStringKeys(value any) any {
	switch value := value.(type) {
	case map[any]any:
		fields := make(map[string]any, len(value))
		for name, v := range value {
			fields[fmt.Sprint(name)] = withStringKeys(v)
		}
		return fields
	case []any:
		for i, v := range value {
			value[i] = withStringKeys(v)
		}
	}
	return value
}

// viaJSON converts a parsed document through JSON, as it travels from kube-apiserver to kubectl.
func viaJSON(format string, parsed any) (Object, error) {
	if _, ok := parsed.(map[string]any); !ok {
		return Object{}, ErrNotObject
	}
	text, err := json.Marshal(parsed)
	if err != nil {
		return Object{}, fmt.Errorf("%s: %w", format, err)
	}
	return decodeJSON(text)
}
