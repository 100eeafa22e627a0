// This file keeps a flood cheap: requests are encoded once, and responses are not decoded.

package main

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"suites/internal/must"
)

// eventsField is the number of the field WatchResponse.events.
const eventsField = 11

type (
	// encoded is a request that is sent as it is.
	encoded []byte
	// discarded receives any response, and ignores it.
	discarded struct{}
	// eventCount receives a watch response, and counts its events.
	eventCount int
	// cheapCodec handles those three types, and passes all others to the default codec.
	cheapCodec struct{ encoding.CodecV2 }
)

var (
	defaultCodec = encoding.GetCodecV2(proto.Name)
	cheaply      = grpc.ForceCodecV2(cheapCodec{defaultCodec})
)

func encode(request any) encoded {
	return must.Get(defaultCodec.Marshal(request)).Materialize()
}

// Name is empty, so that the content type stays the one that etcd's client sends.
func (cheapCodec) Name() string { return "" }

func (c cheapCodec) Marshal(request any) (mem.BufferSlice, error) {
	if bytes, isEncoded := request.(encoded); isEncoded {
		return mem.BufferSlice{mem.SliceBuffer(bytes)}, nil
	}
	return c.CodecV2.Marshal(request)
}

func (c cheapCodec) Unmarshal(data mem.BufferSlice, response any) error {
	switch response := response.(type) {
	case discarded:
		return nil
	case *eventCount:
		buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
		defer buffer.Free()
		return response.scan(buffer.ReadOnlyData())
	default:
		return c.CodecV2.Unmarshal(data, response)
	}
}

func (count *eventCount) scan(message []byte) error {
	for len(message) > 0 {
		field, _, length := protowire.ConsumeField(message)
		if length < 0 {
			return protowire.ParseError(length)
		}
		if field == eventsField {
			*count++
		}
		message = message[length:]
	}
	return nil
}
