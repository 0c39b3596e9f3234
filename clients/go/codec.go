package thalweg

import (
	"slices"
	"sync"

	"google.golang.org/grpc/encoding"
	protocodec "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// codec is gRPC's own for protobuf, with other buffers for large messages: gRPC clears a whole megabyte for each of them,
// which takes a sixth of a reader's time.
type codec struct{ encoding.CodecV2 }

// Decoded messages keep nothing of these buffers.
var messageBuffers = sync.Pool{New: func() any { return new([]byte) }}

func newCodec() codec { return codec{encoding.GetCodecV2(protocodec.Name)} }

// Name leaves the content type as it is without a codec.
func (codec) Name() string { return "" }

func (c codec) Unmarshal(parts mem.BufferSlice, into any) error {
	switch message := into.(type) {
	case *workMessage:
		return withJoined(parts, message.unmarshal)
	case proto.Message:
		return withJoined(parts, func(wire []byte) error { return proto.Unmarshal(wire, message) })
	default:
		return c.CodecV2.Unmarshal(parts, into)
	}
}

func withJoined(parts mem.BufferSlice, read func(wire []byte) error) error {
	if len(parts) == 1 {
		return read(parts[0].ReadOnlyData())
	}
	buffer := messageBuffers.Get().(*[]byte)
	defer messageBuffers.Put(buffer)
	*buffer = slices.Grow((*buffer)[:0], parts.Len())[:parts.Len()]
	parts.CopyTo(*buffer)
	return read(*buffer)
}
