package forward

import (
	"errors"
	"fmt"
	"strconv"

	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
)

// frames is a message. Requests that a node passes on travel together, and so do the
// leader's answers. A message has any number of frames:
//
//	number of the request │ kind │ milliseconds │ length │ body
//
// All of these except the body are varints.
type frames []byte

type frame struct {
	id     uint64 // chosen by the node that passes the request on
	kind   Kind
	millis uint64 // how long the client waits; 0: as long as a request may take
	body   []byte
}

// Kind says what a frame is. The numbers are the same in all versions, since nodes of
// different versions talk to each other during an upgrade.
type Kind uint64

// The kinds of requests that travel in frames. The body is the request.
const (
	Put         Kind = 1
	DeleteRange Kind = 2
	Txn         Kind = 3
)

const (
	cancelFrame   Kind = 0 // nobody waits for the request any more
	responseFrame Kind = 5 // the body is the method's response
	statusFrame   Kind = 6 // the body is a google.rpc.Status
	callerFrame   Kind = 7 // the body is the caller of the request in the next frame: see Config.Caller

	// traceFrame comes before the other frames of a traced request. The body is
	// tracing.Parent. The frame has number 0, which no request has.
	traceFrame Kind = 8

	ticketFrame Kind = 9 // the body is the ticket of the next request
)

const (
	// messageBytes is the size at which a message takes no further frame.
	messageBytes = 64 << 10

	// traceBytes is the size of the body of a traceFrame.
	traceBytes = 55

	// frameOverhead is roughly the memory that a request takes besides its body.
	frameOverhead = 1 << 10
)

var errFrames = errors.New("a message of forwarded requests is damaged")

// appendFrame appends the head of a frame whose body has length bytes.
func appendFrame(buf []byte, number uint64, kind Kind, millis uint64, length int) []byte {
	buf = protowire.AppendVarint(buf, number)
	buf = protowire.AppendVarint(buf, uint64(kind))
	buf = protowire.AppendVarint(buf, millis)
	return protowire.AppendVarint(buf, uint64(length))
}

// sizeFrame returns the largest possible size of a frame whose body has length bytes.
func sizeFrame(length int) int { return 4*10 + length }

// TakeBuffers decodes a message. Codecs that know this method call it.
func (m *frames) TakeBuffers(data mem.BufferSlice) error {
	*m = data.Materialize()
	return nil
}

// encodedMessage is a message that is ready to be sent.
type encodedMessage mem.BufferSlice

// GiveBuffers returns the encoded message. Codecs that know this method call it.
func (m encodedMessage) GiveBuffers() mem.BufferSlice { return mem.BufferSlice(m) }

// frameCodec is the codec of streams that carry only frames.
type frameCodec struct{}

// Marshal implements encoding.CodecV2.
func (frameCodec) Marshal(v any) (mem.BufferSlice, error) {
	return v.(encodedMessage).GiveBuffers(), nil
}

// Unmarshal implements encoding.CodecV2.
func (frameCodec) Unmarshal(data mem.BufferSlice, v any) error { return v.(*frames).TakeBuffers(data) }

// Name implements encoding.CodecV2.
func (frameCodec) Name() string { return proto.Name }

// next removes the first frame from m and returns it.
func (m *frames) next() (f frame, err error) {
	var head [4]uint64
	rest := []byte(*m)
	for i := range head {
		v, n := protowire.ConsumeVarint(rest)
		if n < 0 {
			return frame{}, fmt.Errorf("%w: %w", errFrames, protowire.ParseError(n))
		}
		head[i], rest = v, rest[n:]
	}
	length := head[3]
	if length > uint64(len(rest)) {
		return frame{}, fmt.Errorf("%w: a body should have %d bytes, and %d are left", errFrames, length, len(rest))
	}
	*m = frames(rest[length:])
	return frame{id: head[0], kind: Kind(head[1]), millis: head[2], body: rest[:length:length]}, nil
}

// nodeName identifies a node of a cluster. Forwarded requests carry it to name their
// recipient.
func nodeName(cluster, member uint64) string {
	return strconv.FormatUint(cluster, 16) + "/" + strconv.FormatUint(member, 16)
}
