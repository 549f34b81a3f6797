package gateway

import (
	"errors"
	"io"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
)

// jsonCodec is the encoding of messages. It reads values up to a limit: a
// body is one, or a stream of them without an end.
type jsonCodec struct {
	runtime.JSONPb
	limit int64
}

// NewDecoder implements runtime.Marshaler.
func (j *jsonCodec) NewDecoder(r io.Reader) runtime.Decoder {
	body := &limitedReader{r: r}
	d := j.JSONPb.NewDecoder(body)
	return runtime.DecoderFunc(func(v any) error {
		body.left = j.limit
		return d.Decode(v)
	})
}

var errValueTooLarge = errors.New("keelson: the JSON value is too large")

// limitedReader fails instead of reading more than is left.
type limitedReader struct {
	r    io.Reader
	left int64
}

func (l *limitedReader) Read(p []byte) (int, error) {
	if l.left <= 0 {
		return 0, errValueTooLarge
	}
	n, err := l.r.Read(p[:min(int64(len(p)), l.left)])
	l.left -= int64(n)
	return n, err
}
